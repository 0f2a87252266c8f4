// One event loop's requests to other nodes, including the handling of refusals and timeouts.
//
//     client ─▶ submit ──▶ a slot in the connection's reply queue ─▶ a frame to the key's owner
//     owner  ─▶ receive ─▶ a reply: fills the slot, and is sent after all earlier replies
//                      └─▶ a refusal: the request is resent to the owner in the next table
//     time   ─▶ tick ────▶ no reply within a second: the outcome is unknown; nothing is resent
//
// The rules follow. `checkInvariants` verifies those that show in the forwarder's state. The
// simulator verifies that nodes execute nothing twice or out of order.
//
// 1. A connection's replies are sent in command order, each exactly once.
// 2. A request is resent only if a node has reported that it did not execute it.
// 3. A reply is matched to its request by number, and numbers are never reused.
// 4. A write and the later commands on the same key are executed in order.
// 5. Every awaited reply eventually arrives or fails, and every paused connection resumes.
public import MemcacheProtocol
internal import Placement
public import Primitives

/// One event loop's requests to other nodes, and the reply queues of its connections.
public struct Forwarder: ~Copyable {
    private let anchor = Anchor()

    /// The reply queues of all connections.
    public var replies = ReplyOrder()
    /// The links to other nodes.
    public var links = LinkTable()
    /// The effects for the event loop to carry out, in order.
    @usableFromInline var effects: [RouterEffect] = []
    /// The number of those effects that the loop has taken.
    var effectsDone = 0
    /// The event loop's routing table, or nil until the node has joined a cluster.
    private(set) var table: RoutingTable?
    /// The epoch of the routing table, or 0 if there is none.
    public private(set) var epoch: UInt64 = 0
    /// The limit on reads in flight.
    var reads = ReadWindow()
    /// The connections, commands and replies that wait.
    var waits = Waits()
    /// The state that decides whether a write without an owner waits or fails.
    var faults = FaultState()
    /// The writes of chosen keys that are being repeated.
    var repeats = RepeatedWrites()
    /// The holders that recently refused a read because they had no copy.
    var refusals = HolderRefusals()
    /// The links that guests have opened.
    var guests = GuestLinks()
    /// Nil unless this node is a guest.
    var asGuest: GuestState?
    /// The time of the current event loop iteration.
    private(set) var now = Instant(nanoseconds: 0)
    /// This node's ID.
    let id: NodeID
    /// Parses the commands that other nodes refuse and send back.
    let parser: RequestParser
    /// The number of first attempts and retries sent since the last ``takeSentCounts()``.
    var sentCounts = (first: 0, again: 0)

    init(of id: NodeID, parser: RequestParser = RequestParser()) {
        self.id = id
        self.parser = parser.forNodes
    }

    /// Sets the current time, at the start of an event loop iteration or during one.
    mutating func begin(at now: Instant) {
        assert(now >= self.now, "time ran backwards: \(self.now) -> \(now)")
        faults.begin(after: now - self.now)
        self.now = now
    }

    /// Returns and resets the number of first attempts and retries sent.
    public mutating func takeSentCounts() -> (first: Int, again: Int) {
        defer { sentCounts = (0, 0) }
        return sentCounts
    }

    /// Installs a new routing table.
    ///
    /// Keys may have new owners, so each connection with pending requests is paused until they are
    /// answered.
    mutating func install(_ table: RoutingTable) {
        for number in links.install(table, effects: &effects) {
            // Keep the link until the departing node has answered the requests in flight.
            links[number]?.pointee.isRetiring = true
            forgetIfRetired(number)
        }
        faults.install(table, isGuest: asGuest != nil)
        repeats.isEnabled = table.topology.hasBackupRoles
        self.table = table
        epoch = table.epoch
        for queue in replies.connections.queues where queue.pointee.waitingCount > 0 {
            pause(queue, for: .order)
        }
        unpause(.table) { $0 <= table.epoch }
        announceTable()
    }

    /// Removes a connection; any later replies for it are dropped.
    ///
    /// - Returns: The change in buffered bytes since it was last reported, which is never positive.
    mutating func disconnect(_ connection: ConnectionNumber) -> Int {
        guard let queue = replies.connections.find(connection) else { return 0 }
        defer { replies.disconnect(connection) }
        if queue.pointee.isPeer { guests.links[connection] = nil }
        if !queue.pointee.pauses.isEmpty { waits.forgetPauses(of: connection) }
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

/// An action for the event loop, which carries out effects in order before it reads more commands.
public enum RouterEffect: Equatable, Sendable {
    /// Stop reading commands from a connection; commands already read may still be executed.
    case pause(ConnectionNumber)
    /// Resume reading from a connection.
    case resume(ConnectionNumber)
    /// Check a connection's reply queue: replies are ready, or the connection may have to be
    /// closed.
    case reply(ConnectionNumber)
    /// Record the metrics of a finished request.
    case finished(FinishedRequest)
    /// Open the link with this number.
    case connect(link: Int)
    /// Close a link to a node that is no longer a member; the link's number can be reused.
    case disconnect(link: Int)
    /// Tell the control plane that a request to this node timed out.
    case suspect(link: Int)
    /// Close a stalled link and reopen it.
    case hangUp(link: Int)
}

/// A forwarded request that has finished.
public struct FinishedRequest: Equatable, Sendable {
    /// The outcome of a request.
    public enum Result: UInt8, Sendable {
        /// The other node replied.
        case answered
        /// The request was not executed, and the client was told so.
        case refused
        /// The outcome is unknown, because the request timed out or the link broke.
        case silent
    }

    /// The times at which the client's command started and finished.
    public let beganAt, endedAt: Instant
    /// The number of reads that were batched into the request.
    public let readCount: Int32
    /// The number of keys that the request reads.
    public let readKeys: Int32
    /// The request's command.
    public let verb: Verb
    /// The outcome of the request.
    public let result: Result
    /// True if the request went to a holder instead of the owner.
    public let isToHolder: Bool
    /// True if the request was sent more than once.
    public let wasResent: Bool

    init(_ request: borrowing PendingRequest, _ result: Result, at end: Instant) {
        beganAt = request.beganAt
        endedAt = end
        readCount = request.readCount
        readKeys = Int32(truncatingIfNeeded: request.readKeys)
        verb = request.verb
        self.result = result
        isToHolder = request.isToHolder
        wasResent = request.attempts > 0
    }
}
