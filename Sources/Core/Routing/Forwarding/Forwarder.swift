// One event loop's requests to other nodes, including the handling of refusals and timeouts.
//
//     client ─▶ submit ──▶ a slot in the connection's reply queue ─▶ a frame to the key's owner
//     owner  ─▶ receive ─▶ a reply: fills the slot, and is sent after all earlier replies
//                      └─▶ a refusal ──────────────┬─▶ recover: `Recovery` decides
//     time   ─▶ tick ────▶ no reply within a second ┘
//
// The reply queues belong to the `Responder`, which the functions here take as an argument.
//
// The rules follow. `checkInvariants` verifies those that show in the state of the two. The
// simulator verifies that nodes execute nothing twice or out of order.
//
// 1. A connection's replies are sent in command order, each exactly once.
// 2. A request is resent only if it has not been executed, or if its key is backed up.
// 3. A reply is matched to its request by number, and numbers are never reused.
// 4. A write and the later commands on the same key are executed in order.
// 5. Every awaited reply eventually arrives or fails, and every paused connection resumes.
internal import Coherence
internal import MemcacheProtocol
internal import Placement
internal import Primitives

/// One event loop's requests to other nodes, and the links that carry them.
public struct Forwarder: ~Copyable {
    private let anchor = Anchor()

    /// The links to other nodes.
    public var links = LinkTable()
    /// The event loop's routing table, or nil until the node has joined a cluster.
    private(set) var table: RoutingTable?
    /// The epoch of the routing table, or 0 if there is none.
    public private(set) var epoch: UInt64 = 0
    /// Other nodes' replies about copies and fills, queued until the loop has read the clock.
    var answers: [CoherenceMessage] = []
    /// The state that decides whether a write without an owner waits or fails.
    var faults = FaultState()
    var deletes: OwedDeletes
    /// The writes of backed-up keys that are being repeated.
    var repeats = RepeatedWrites()
    /// The holders that recently refused a read because they had no copy.
    var refusals = HolderRefusals()
    /// Nil unless this node is a guest.
    var asGuest: GuestState?
    /// The time of the current event loop iteration.
    private(set) var now = Instant(nanoseconds: 0)
    /// This node's ID.
    let id: NodeID
    /// This node's boot ID.
    let bootID: UInt64
    /// Parses the commands that other nodes refuse and send back.
    let parser: RequestParser
    /// The number of first attempts and retries sent since the last ``takeSentCounts()``.
    var sentCounts = (first: 0, again: 0)

    init(_ host: any RouterHost, id: NodeID, bootID: UInt64, parser: RequestParser) {
        deletes = OwedDeletes(host)
        self.id = id
        self.bootID = bootID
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
    mutating func install(_ table: RoutingTable, _ responder: inout Responder) {
        let (retired, former) = (links.install(table, effects: &responder.effects), epoch)
        for number in retired {
            // Keep the link until the departing node has answered the requests in flight.
            links[number]?.pointee.isRetiring = true
            removeIfRetired(number, &responder)
        }
        faults.install(table)
        repeats.isEnabled = table.topology.hasBackupRoles
        self.table = table
        epoch = table.epoch
        giveUpRemovedOwner(among: retired, after: former, &responder)
    }
}
