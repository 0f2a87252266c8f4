internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// A read that has missed, and can wait for another client to fill its keys.
struct WaitingRead: Sendable {
    /// The way in which a read is asked again.
    enum Route: Equatable, Sendable {
        /// A meta get with `P` pauses its connection, so it can follow its key to any owner.
        case requested
        /// A plain read of a key that this node owns.
        case local
        /// A plain read goes over its first link, so that its connection's writes stay behind it.
        case link(Int)
    }

    /// The state of a waiting read.
    enum State: Sendable {
        /// The meta get has been sent to the key's owner.
        case asked
        /// Another client holds the fill lease, and the read waits until this time at the most.
        case waiting(until: Instant)
        /// The lease has ended, and the read should be asked again.
        case ready
    }

    /// Identifies a read among those of its event loop.
    struct ID: Hashable, Comparable, Sendable {
        let connection: ConnectionNumber
        let slot: Int
        let part: Int32

        init(_ request: PendingRequest) {
            (connection, slot, part) = (request.connection, request.slot, request.part)
        }

        static func < (one: ID, other: ID) -> Bool {
            (one.connection, one.slot, one.part) < (other.connection, other.slot, other.part)
        }
    }

    /// The first and longest retry delay, used if the owner reports no fill lease.
    ///
    /// The delay grows so that a thousand waiting clients do not overload a key's new owner.
    private static let firstPause = Interval.milliseconds(10)
    private static let longestPause = Interval.milliseconds(200)

    /// The request, which names the read's slot in its connection's reply queue.
    var request: PendingRequest
    let route: Route
    /// The command to ask again.
    let text: [UInt8]
    /// The keys whose leases the read waits for.
    let hashes: [KeyHash]
    /// The time at which the client stops waiting.
    let deadline: Instant
    /// The reply to send if the wait is given up.
    var losingReply: [UInt8] = []
    var state = State.asked
    var pause = Self.firstPause
    /// True if the read may keep waiting, which it must not once the client has stopped sending.
    var mayWait = true

    /// True once the read has waited for a shared fetch, and the reply that it has brought.
    var hasShared = false
    var sharedReply: SharedReply?
    /// The time until which that reply may wait for room.
    var roomEnd = Instant.distantPast

    var id: ID { ID(request) }

    /// The memory that the read takes for its command and its reply.
    var byteCount: Int { text.count + losingReply.count }

    /// True if the read is asked again when the fill is overdue, because the lease then passes on.
    var outlastsLeases: Bool { route == .requested || request.caller.isRuled }

    /// Returns the current retry delay and doubles the next one.
    mutating func nextPause() -> Interval {
        defer { pause = min(pause * 2, Self.longestPause) }
        return pause
    }
}
