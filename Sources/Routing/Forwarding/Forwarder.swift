// One loop's requests to other nodes, and what becomes of one whose node is silent, or refuses.
//
//     client ─▶ forward ─▶ a place among the connection's replies ─▶ a frame to the key's owner
//     owner  ─▶ receive ─▶ a reply: it takes that place, and leaves once all before it have left
//                      └─▶ a refusal: the request is sent again, to whom the next table names
//     time   ─▶ tick ────▶ no answer in a second: nobody knows, and nothing is sent again
//
// The rules. `checkInvariants` looks at what the forwarder's state can show of them; that nothing
// is executed twice, or out of order, the simulator judges by what nodes execute.
//
// 1. Replies of a connection leave in the order of its commands, each once.
// 2. A request is sent again only where a node has said that it did not execute it.
// 3. An answer goes to the request whose number it has. Numbers are not used twice.
// 4. What changes a key, and what came behind it, are executed in their order.
// 5. No reply is waited for that nobody will give, and a connection that is paused will go on.
public import MemcacheProtocol
internal import Placement
public import Primitives

/// One loop's requests to other nodes, and the replies of its connections.
public struct Forwarder: ~Copyable {
    private let anchor = Anchor()

    /// The replies of connections, in their order.
    public var replies = ReplyOrder()
    /// The ways to other nodes.
    public var links = LinkTable()
    /// Requests to the router's caller, in their order.
    @usableFromInline var effects: [RouterEffect] = []
    /// The loop's table; nil before the node belongs to a cluster.
    private(set) var table: RoutingTable?
    /// The epoch of the table; 0 without one.
    public private(set) var epoch: UInt64 = 0
    /// Requests that wait to be sent again.
    var retries = RetryList()
    /// Holders that had no copy when they were asked.
    var refusals = HolderRefusals()
    /// The time of the present turn.
    private(set) var now = Instant(nanoseconds: 0)
    /// This node.
    let id: NodeID
    /// Reads the commands that other nodes give back.
    let parser: RequestParser
    /// Requests sent since the caller asked last, for the first time and again.
    var sentCounts = (first: 0, again: 0)

    init(of id: NodeID, parser: RequestParser = RequestParser()) {
        self.id = id
        self.parser = parser.forNodes
    }

    /// Begins a turn, or goes on in it: from now on all is judged by this time.
    mutating func begin(at now: Instant) {
        assert(now >= self.now, "time ran backwards: \(self.now) -> \(now)")
        self.now = now
    }

    /// Takes the numbers of requests that were sent: for the first time, and again.
    public mutating func takeSentCounts() -> (first: Int, again: Int) {
        defer { sentCounts = (0, 0) }
        return sentCounts
    }

    /// Uses another table from now on.
    ///
    /// A key may have another owner now: what a connection has sent to the old one comes first.
    mutating func install(_ table: RoutingTable) {
        for number in links.install(table, effects: &effects) {
            // A node that leaves still answers what it was asked.
            links[number]?.pointee.isRetiring = true
            forgetIfRetired(number)
        }
        self.table = table
        epoch = table.epoch
        replies.pauseAllWaiting(effects: &effects)
        replies.resumeForTable(at: Instant(nanoseconds: .max), effects: &effects)
    }

    /// Forgets a connection: answers that still come for it are dropped.
    ///
    /// - Returns: How many more bytes are kept than when that was asked last: none, so that it is
    ///   never positive.
    mutating func disconnect(_ connection: ConnectionNumber) -> Int {
        guard let queue = replies.connections.find(connection) else { return 0 }
        defer { replies.disconnect(connection) }
        for link in queue.pointee.blockedBy {
            links[link]?.pointee.blocked.removeAll { $0 == connection }
        }
        return -queue.pointee.notedBytes
    }

    /// Reserves the next reply of a connection for a command that waits on this node; returns its
    /// number.
    mutating func reserveReply(_ hash: KeyHash, _ queue: UnsafeMutablePointer<ReplyQueue>) -> Int {
        replies.markDirty(queue)
        queue.pointee.keys.note(hash)
        let slot = queue.pointee.reserve()
        if queue.pointee.isFull { effects.append(.pause(queue.pointee.number)) }
        return slot
    }
}

/// A request of a router to its loop, which carries them out in their order before it reads further
/// commands.
public enum RouterEffect: Equatable, Sendable {
    /// Read no further commands of a connection until it is resumed; those that were read before
    /// may still be executed.
    case pause(ConnectionNumber)
    /// Read on, if the connection is paused.
    case resume(ConnectionNumber)
    /// Look at the replies of a connection: there are some, or it may have to end.
    case reply(ConnectionNumber)
    /// Count a request that is over.
    case finished(FinishedRequest)
    /// Open the link of that number.
    case connect(link: Int)
    /// Close a link: its node is no member any more. Its number is free.
    case disconnect(link: Int)
    /// Tell the control plane that a node has let a request wait for too long.
    case suspect(link: Int)
    /// Close a link that has let all its requests wait, and open it again.
    case hangUp(link: Int)
}

/// A request to another node that is over.
public struct FinishedRequest: Equatable, Sendable {
    /// The way in which it ended.
    public enum Result: UInt8, Sendable {
        /// It has been answered.
        case answered
        /// It was not executed, and the client was told so.
        case refused
        /// Nobody knows: the answer did not come in time, or the link broke.
        case silent
    }

    /// The times at which its client's command was taken up, and at which it was over.
    public let beganAt, endedAt: Instant
    /// The number of reads that it was.
    public let readCount: Int32
    /// Its command.
    public let verb: Verb
    /// The way in which it ended.
    public let result: Result
    /// True if a node with a copy was asked instead of the owner.
    public let isToHolder: Bool
    /// True if it was sent more than once.
    public let wasResent: Bool

    init(_ request: borrowing PendingRequest, _ result: Result, at end: Instant) {
        beganAt = request.beganAt
        endedAt = end
        readCount = request.readCount
        verb = request.verb
        self.result = result
        isToHolder = request.isToHolder
        wasResent = request.attempts > 0
    }
}
