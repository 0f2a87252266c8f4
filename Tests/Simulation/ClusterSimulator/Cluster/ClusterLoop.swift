// One event loop of a simulated node: a router and its pending input.

import DataPlane
import Placement
import Primitives
import Routing

/// An event loop that processes its input in turns.
final class ClusterLoop {
    /// One unit of input.
    enum Item {
        case request(ClusterConnection, ClusterOperation)
        case frame(ClusterFrame)
        case answer(ClusterAnswer)
        case mail(RouterMail)

        /// The client connection that the item arrived on.
        var connection: ClusterConnection? {
            if case .request(let connection, _) = self { connection } else { nil }
        }

        /// True if the item is a command or a frame that contains commands.
        var hasCommands: Bool {
            if case .frame(let frame) = self {
                !frame.operations.isEmpty
            } else {
                connection != nil
            }
        }

        /// True if the item is handled as soon as it is read, before the turn's commands.
        var isReadAtOnce: Bool {
            switch self {
            case .answer, .mail: true
            case .request, .frame: false
            }
        }
    }

    let address: LoopAddress
    let host: ClusterHost
    /// The production router, which makes all forwarding and reply-ordering decisions.
    var router: ClusterRouter
    /// The buffer in which replies are built, and the connection it currently belongs to.
    var reply = ReplyBuffer(capacity: 512)
    var composer: ConnectionNumber?
    /// For the observer: the clients' flushes that this loop must know of in the current turn.
    var knownFlushes: [ClientFlush] = []

    /// The node's serve lease when the turn began.
    var lease = ServeLease()
    /// The table to install in the next turn, and the process's `newsCount` at the last install.
    var nextTable: RoutingTable?
    var newsTaken = 0
    /// The epoch that the loop's shard adopts in the next turn.
    var nextEpoch: UInt64?
    /// Identifies the hot-key advice that the loop last received.
    var advice: Int64 = -1

    /// Messages that were received since the last turn began.
    var inbox: [Item] = []
    /// Messages that the current turn has yet to handle.
    var work: [Item] = []
    var workHead = 0
    /// True while a turn has begun and not ended.
    var isBusy = false
    /// The time at which a paused turn resumes.
    var resumesAt: Int64 = 0
    /// The times of the next input-driven turn and of the next timer-driven turn.
    var nextTurn: Int64 = -1
    var nextTimeout: Int64 = -1
    /// The time of the next housekeeping tick, on the node's clock.
    var nextTick = Instant(nanoseconds: .min)
    var stalls = StallWatch(at: Instant(nanoseconds: .max))
    /// The true time at which the loop last began or resumed a turn.
    var ranAt: Int64?
    /// The number of turns so far.
    var turns = 0
    /// The time until which the loop is descheduled and runs no turn.
    var sleepsUntil: Int64 = 0
    /// The start of the current turn, in true time and on the node's clock.
    var turnBegan: Int64 = 0
    var clock = Instant(nanoseconds: 0)

    /// Links to members, by the router's numbers.
    var slots: [ClusterLink?] = [] { didSet { links = slots.compactMap { $0 } } }
    private(set) var links: [ClusterLink] = [] {
        // Held frames refer to their link, so they would keep each other alive.
        didSet {
            for link in oldValue where !links.contains(where: { $0 === link }) {
                link.heldBack = []
            }
        }
    }
    /// The clients and peers, by the router's connection numbers.
    var ends: [ConnectionNumber: ClusterEnd] = [:]
    /// The incoming connections from other nodes' loops.
    private(set) var peers: [ClusterPeer] = []
    /// The client connections, oldest first.
    var connections: [ClusterConnection] = []
    /// The keys that the loop keeps its own copies of, the latest first.
    var hotKeys: [KeyHash] = []

    init(_ address: LoopAddress, _ id: NodeID, _ memory: ClusterMemory) {
        self.address = address
        host = ClusterHost(memory, loop: address.loop, of: WholeCluster.loopsPerNode)
        router = ClusterRouter(
            host, id: memory.guestID ?? id, bootID: memory.guestID?.value ?? address.bootID)
        router.readsBeforeCopying = 1
    }

    deinit { for link in links { link.heldBack = [] } }

    var number: Int { address.loop }
    var gate: ServeGate? { router.gateSnapshot }
    var clocks: ClockReading { ClockReading(instant: clock, unixSeconds: 1_800_000_000) }

    func shard(of hash: KeyHash) -> ClusterShard { host.memory.shards[host.shard(of: hash)] }

    /// Removes and returns the turn's next item.
    func nextWork() -> Item? {
        guard workHead < work.count else { return nil }
        defer { workHead += 1 }
        return work[workHead]
    }

    /// Returns true if the current command is the client's only pending input.
    func isAlone(_ end: ClusterEnd) -> Bool {
        guard case .client(let connection) = end else { return false }
        return connection.waiting.isEmpty && work.count { $0.connection === connection } == 1
    }

    /// Returns the connection of one of the loop's own clients.
    func connection(of caller: Caller) -> ClusterConnection? {
        connections.first { $0.routing.caller.connection == caller.connection }
    }

    /// Returns the connection that a frame arrived on.
    func peer(of frame: ClusterFrame) -> ClusterPeer {
        peer(over: frame.link, frame.connection, from: frame.sender)
    }

    /// Returns the accepting end of one connection of a link.
    func peer(over link: ClusterLink, _ connection: UInt64, from sender: LoopAddress) -> ClusterPeer
    {
        let known = peers.first { $0.link === link && $0.connection == connection }
        if let known { return known }
        // Drop the link's old connections, which will deliver nothing more.
        for old in peers where old.link === link && old.connection + 2 < connection {
            forget(old.number)
        }
        let peer = ClusterPeer(link, connection, from: sender, &router)
        if let (guest, pass) = link.guest { router.admit(guest, pass, over: peer.number) }
        peers.append(peer)
        ends[peer.number] = .peer(peer)
        return peer
    }

    /// Forgets a connection that is closed.
    func forget(_ number: ConnectionNumber) {
        // The end keeps its handle, so that late commands find a closed queue.
        if var routing = ends[number]?.routing { _ = router.disconnect(&routing) }
        peers.removeAll { $0.number == number }
    }
}
