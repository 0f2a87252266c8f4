// The half of a router that faces the connections on which commands arrive. `Forwarder` is the half
// that faces the links to other nodes.
//
// A part of the router that only answers or pauses a connection gets this type, and so cannot send
// a request.
internal import Primitives

/// One event loop's reply queues, everything that waits, and the effects for the loop.
public struct Responder: ~Copyable {
    private let anchor = Anchor()

    /// The reply queues of all connections.
    public var replies = ReplyOrder()
    /// The connections, commands and replies that wait.
    var waits = Waits()
    /// The limit on the replies that are awaited, and the clients that wait for room in it.
    var readWindow = ReadWindow()
    /// The reads whose replies are too large to be awaited at once.
    var postponed = PostponedReads()
    /// The fetches that the reads of crowded keys wait for.
    var shared = SharedReads()
    /// On a near node, the outcomes of its clients' commands.
    var tally = CommandTally()
    /// The effects for the event loop to carry out, in order.
    @usableFromInline var effects: [RouterEffect] = []
    /// The number of those effects that the loop has taken.
    private var effectsDone = 0
    /// The time of the current event loop iteration.
    private(set) var now = Instant(nanoseconds: 0)

    /// Sets the current time, at the start of an event loop iteration or during one.
    mutating func begin(at now: Instant) { self.now = now }

    /// Removes and returns the next effect.
    @inline(__always)
    mutating func nextEffect() -> RouterEffect? {
        guard effectsDone < effects.count else {
            effects.clear()
            effectsDone = 0
            return nil
        }
        let effect = effects[effectsDone]
        effectsDone += 1
        return effect
    }

    /// Pauses and resumes connections for a new routing table.
    ///
    /// Keys may have new owners, so each connection with pending requests is paused until they are
    /// answered.
    mutating func beginEpoch(_ epoch: UInt64) {
        for queue in replies.connections.queues where queue.pointee.waitingCount > 0 {
            pause(queue, for: .order)
        }
        unpause(.table) { $0 <= epoch }
    }

    /// Removes a connection; any later replies for it are dropped.
    ///
    /// - Returns: The change in buffered bytes since it was last reported, which is never positive.
    mutating func disconnect(_ connection: ConnectionNumber) -> Int {
        guard let queue = replies.connections.find(connection) else { return 0 }
        defer { replies.disconnect(connection) }
        if !queue.pointee.pauses.isEmpty { waits.removePauses(of: connection) }
        return -queue.pointee.notedBytes
    }

    /// Reserves a connection's next reply slot for a command that waits on this node, and returns
    /// the slot.
    mutating func reserveReply(_ hash: KeyHash, _ queue: UnsafeMutablePointer<ReplyQueue>) -> Int {
        replies.markDirty(queue)
        queue.pointee.keys.insert(hash)
        let slot = queue.pointee.reserve()
        queue.pointee.pauseIfFull(&effects)
        return slot
    }
}
