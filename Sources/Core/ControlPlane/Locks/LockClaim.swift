// A client's claim to a lock.

public import Primitives

/// Identifies one lock request by node, process, connection and request number.
public struct LockCaller: Equatable, Hashable, Sendable {
    /// A request number that matches no request, which is stored after a retry so that a late
    /// withdrawal cannot release the lock.
    static let anyRequest: UInt64 = 0

    /// The node that the client is connected to.
    public var node: NodeID
    /// The node's boot ID.
    public var bootID: UInt64
    /// The connection's number, unique within the process.
    public var session: UInt64
    /// The request's number, unique within the process.
    public var request: UInt64
}

/// A client's request to hold a lock, whether granted or still queued.
public struct LockClaim: Equatable, Sendable {
    /// The allowed range of a lock's TTL, in seconds.
    public static let secondsRange = 1...86_400
    /// The maximum length of a client's opaque token, as in the meta protocol.
    public static let opaqueBytes = 31
    /// The minimum length of an opaque token that is assumed to be globally unique.
    ///
    /// Such a token identifies a retry over another connection. A shorter one, such as a counter,
    /// is only matched within its connection.
    public static let uniqueOpaqueBytes = 16

    /// The client that requested the lock.
    public var caller: LockCaller
    /// The client's opaque token for the request; empty for none.
    public var opaque: [UInt8] = []
    /// The lock's TTL from its last renewal, in seconds.
    public var seconds: Int

    /// Returns true if this claim is a duplicate or a retry of `other`.
    func repeats(_ other: LockClaim) -> Bool {
        if caller == other.caller { return true }
        guard !opaque.isEmpty, opaque == other.opaque else { return false }
        let isSameSession =
            caller.node == other.caller.node && caller.bootID == other.caller.bootID
            && caller.session == other.caller.session
        return isSameSession || opaque.count >= Self.uniqueOpaqueBytes
    }
}
