// A client's claim to a lock.

public import Primitives

/// One request for a lock: of one client's connection, at one node.
public struct LockCaller: Equatable, Hashable, Sendable {
    /// In place of a request's number where a client has asked several times; no request has it.
    static let anyRequest: UInt64 = 0

    /// The node that the client is connected to.
    public var node: NodeID
    /// The life of that name: connections end with it.
    public var life: UInt64
    /// The connection, by a number that the node gives to no other one in this life.
    public var session: UInt64
    /// The request, by a number of the same kind.
    public var request: UInt64
}

/// A claim to a lock: it is held, or waited for, with this.
public struct LockClaim: Equatable, Sendable {
    /// The time for which a lock may be asked for without being renewed, in seconds.
    public static let secondsRange = 1...86_400
    /// Bytes of a client's own name for its request, at most: what the meta protocol allows.
    public static let opaqueBytes = 31
    /// From so many bytes on a client's name for a request is nobody else's.
    ///
    /// A retry over another connection is told by it. A shorter one, such as a counter, may be
    /// another client's, too, and counts for its connection only.
    public static let uniqueOpaqueBytes = 16

    /// The client that claims it.
    public var caller: LockCaller
    /// The client's own name for its request; empty for none.
    public var opaque: [UInt8] = []
    /// The time that the lock lasts from its last renewal, in seconds.
    public var seconds: Int

    /// Returns true if this is the same request as `other`: doubled on its way, or repeated by its
    /// client.
    func repeats(_ other: LockClaim) -> Bool {
        if caller == other.caller { return true }
        guard !opaque.isEmpty, opaque == other.opaque else { return false }
        let isSameSession =
            caller.node == other.caller.node && caller.life == other.caller.life
            && caller.session == other.caller.session
        return isSameSession || opaque.count >= Self.uniqueOpaqueBytes
    }
}
