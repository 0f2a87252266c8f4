// One event loop of a simulated node: a router, and what the kernel has for it.

import DataPlane
import Placement
import Primitives
import Routing

/// One event loop: it does in turns what has been received.
final class ClusterLoop {
    /// Something that was received.
    enum Item {
        case request(ClusterConnection, ClusterOperation)
        case frame(ClusterFrame)
        case answer(ClusterAnswer)
        case mail(RouterMail)

        /// The client's connection that it came by.
        var connection: ClusterConnection? {
            if case .request(let connection, _) = self { connection } else { nil }
        }

        /// True if it is a command, or a frame with some.
        var hasCommands: Bool {
            if case .frame(let frame) = self {
                !frame.operations.isEmpty
            } else {
                connection != nil
            }
        }

        /// True if it is dealt with as it is read, before the turn's commands.
        var isReadAtOnce: Bool {
            switch self {
            case .answer, .mail: true
            case .request, .frame: false
            }
        }
    }

    let address: LoopAddress
    let host: ClusterHost
    /// The same value as in a node's loop: it decides about all that goes between nodes and
    /// clients.
    var router: ClusterRouter
    /// The replies that are being composed, and the connection that they are for.
    var reply = ReplyBuffer(capacity: 512)
    private var composer: ConnectionNumber?

    /// The node's serve lease when the turn began.
    var lease = ServeLease()
    /// A table that it takes at its next turn, and how many its process had been told of when it
    /// took the last.
    var nextTable: RoutingTable?
    var newsTaken = 0
    /// An epoch that its shard adopts at its next turn.
    var nextEpoch: UInt64?
    /// The advice about hot keys that it knows.
    var advice: Int64 = -1

    /// Messages that were received since the last turn began.
    var inbox: [Item] = []
    /// Messages that the turn has still to handle.
    var work: [Item] = []
    var workHead = 0
    /// True while a turn has begun and not ended.
    var isBusy = false
    /// The time at which a turn that stands still goes on.
    var resumesAt: Int64 = 0
    /// The times of its next turn for what has come, and of the next one if nothing does.
    var nextTurn: Int64 = -1
    var nextTimeout: Int64 = -1
    /// The time of its next round of housekeeping, on its clock.
    var nextTick = Instant(nanoseconds: .min)
    /// The number of its turns.
    var turns = 0
    /// Until then it takes no turn: the kernel runs something else.
    var sleepsUntil: Int64 = 0
    /// The beginning of its turn, in true time and on its clock.
    var turnBegan: Int64 = 0
    var clock = Instant(nanoseconds: 0)

    /// Links to members, by the router's numbers.
    var slots: [ClusterLink?] = [] { didSet { links = slots.compactMap { $0 } } }
    private(set) var links: [ClusterLink] = []
    /// The parties that the router's numbers of connections stand for.
    var ends: [ConnectionNumber: ClusterEnd] = [:]
    /// Connections of other nodes' loops.
    private(set) var peers: [ClusterPeer] = []
    /// Its clients' connections, in the order in which they came.
    var connections: [ClusterConnection] = []

    init(_ address: LoopAddress, _ id: NodeID, _ memory: ClusterMemory) {
        self.address = address
        host = ClusterHost(memory, loop: address.loop, of: WholeCluster.loopsPerNode)
        router = ClusterRouter(host, id: id, life: address.life)
    }

    var number: Int { address.loop }
    var gate: ServeGate? { router.gate?.pointee }
    var clocks: ClockReading { ClockReading(instant: clock, unixSeconds: 1_800_000_000) }

    func shard(of hash: KeyHash) -> ClusterShard { host.memory.shards[host.shard(of: hash)] }

    /// Takes what is next to do.
    func nextWork() -> Item? {
        guard workHead < work.count else { return nil }
        defer { workHead += 1 }
        return work[workHead]
    }

    /// Composes replies for another connection, or for none.
    func compose(for connection: ConnectionNumber?) {
        if let composer, composer != connection { router.holdBack(&reply, of: composer) }
        composer = connection
    }

    /// Returns true if the command at hand is all that a client has sent.
    func isAlone(_ end: ClusterEnd) -> Bool {
        guard case .client(let connection) = end else { return false }
        return connection.waiting.isEmpty && work.count { $0.connection === connection } == 1
    }

    /// Returns the connection that a frame has come by.
    func peer(of frame: ClusterFrame) -> ClusterPeer {
        let known = peers.first { $0.link === frame.link && $0.connection == frame.connection }
        if let known { return known }
        // An earlier connection soon brings nothing more.
        for old in peers where old.link === frame.link && old.connection + 2 < frame.connection {
            forget(old.number)
        }
        let peer = ClusterPeer(frame, router.replies.connect(1, isPeer: true))
        peers.append(peer)
        ends[peer.number] = .peer(peer)
        return peer
    }

    /// Forgets a connection that is closed.
    func forget(_ number: ConnectionNumber) {
        _ = router.disconnect(number)
        peers.removeAll { $0.number == number }
    }
}
