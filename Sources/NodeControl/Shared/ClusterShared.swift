// What the loops and the control thread of a clustered node share: the two doors between the
// planes.
internal import CLinux
package import Coherence
package import ControlPlane
internal import Glibc
package import NodeTransport
package import Placement
package import Primitives
package import Routing
package import Synchronization
package import TLS

/// A table on its way to the loops, and in use by them.
package final class ClusterTable: Sendable {
    /// The gate of the table; each loop takes a copy.
    package let gate: ServeGate
    /// Arcs that go from this node to others, or come from them.
    package let handOffs: OwnHandOffs
    /// The flushes of prefixes that came before it or under it.
    package let flushes: ClusterFlushes

    /// A table as the process of that life takes it.
    init(_ table: RoutingTable, _ flushes: ClusterFlushes, life: UInt64) {
        gate = ServeGate(table)
        handOffs = OwnHandOffs(table, life: life)
        self.flushes = flushes
    }

    /// The same table, with later flushes.
    init(_ table: ClusterTable, _ flushes: ClusterFlushes) {
        gate = table.gate
        handOffs = table.handOffs
        self.flushes = flushes
    }

    package var topology: Topology { gate.table.topology }
    package var epoch: UInt64 { gate.table.epoch }
}

/// Messages of other threads to the control thread.
package enum ControlMail: Sendable {
    /// The oldest write to the log is on disk.
    case persisted
    /// The disk is full.
    case diskFull
    /// The disk failed: what is on it is not known any more.
    case diskFailed(NodeError)
    /// No copy of this node's keys is served any more.
    case copiesRecalled
    /// All loops have done what they were told last.
    case loopsAcknowledged
    /// A loop's link to that member closed or timed out.
    case linkClosed(NodeID)
    /// The progress of a hand-off on this node.
    case handOff(HandOffReport)
    /// The owner of this arc would have it replicated on these nodes.
    case replicate(ArcMark, [NodeID])
    /// The load of this node.
    case heatCounted(operations: UInt64, arcs: [HeatReport.Arc])
    /// A client asks for something.
    case request(ControlRequest)
    /// The client that asked this has gone before it had its answer.
    case abandoned(ControlRequest)
    /// A node has decided that about keys of its own; where it only observes, nothing follows.
    case decided([CoherenceMessage.Decision], by: NodeID, isActedOn: Bool)
    /// Leave the cluster.
    case leave
}

/// The state that a clustered node's threads share.
package final class ClusterShared: Sendable {
    package let configuration: ClusterConfiguration
    package let keyring: ClusterKeyring
    /// The TLS settings of links; nil if they are not encrypted.
    package let tls: PeerTLS?
    package let resolver: Resolver
    /// This node, as others are told of it.
    package let member: Member
    /// The life of the node.
    package let life: UInt64

    /// Mails for the control thread.
    let mailbox: Mailbox<ControlMail>
    /// Mails that wait, at most, beside those that must not be lost.
    private static let mailLimit = 4_096

    /// End of the serve lease, in nanoseconds of the node's clock.
    private let leaseEnd = Atomic<Int64>(0)
    private let settledEpoch = Atomic<UInt64>(0)
    private let deliveredHandOff = Atomic<UInt64>(0)
    /// Flushes that clients of this node have asked for.
    package let flushes = FlushesUnderWay()
    /// Set where other nodes may have copies of items that the newest flushes have ended.
    package let hasFlushedCopies = Atomic<Bool>(false)
    /// The newest table that loops were given; for what is told to people.
    package let table = Mutex<ClusterTable?>(nil)
    /// Keys that are to have copies, as the cluster has agreed; the owners see to it.
    package let pins = Mutex<[Pin]>([])
    /// Arcs that changed hands lately, the newest last.
    package let moves = Mutex<[ArcMove]>([])
    /// The loops' progress with arcs that change their owner.
    package let handOffs = Mutex(HandOffProgress())
    /// The loops' counts of the node's ranges.
    package let ranges: RangeStatistics
    /// The latest figures of the cluster.
    package let figures = Mutex(ClusterFigures())
    /// Loops that have not yet done what they were told last.
    private let loopsLeft = Atomic<Int>(0)
    /// The cluster's number, once it is known: it is part of greetings.
    package let clusterID = Atomic<UInt64>(0)
    /// Raised when the log says where the node listens.
    package let isAnnounced = Atomic<Bool>(false)
    /// Raised when the control thread has ended: the node has left, or will not.
    package let hasEnded = Atomic<Bool>(false)

    init(
        _ configuration: ClusterConfiguration, member: Member, life: UInt64, loops: Int
    ) throws(NodeError) {
        ranges = RangeStatistics(loops: loops)
        self.configuration = configuration
        let keyring = try ClusterKeyring(
            file: configuration.keyFile, name: member.name, life: life)
        self.keyring = keyring
        tls =
            try configuration.linkProof == nil
            ? nil : PeerTLS(configuration.peerTLS, keyring, node: member.name)
        self.member = member
        self.life = life
        resolver = try Resolver()
        mailbox = try Mailbox()
    }

    /// Returns what a thread opens connections to other nodes with: `epoll` tells it of them.
    package func caller(
        _ epoll: Int32, for purpose: PeerGreeting.Purpose, _ workspace: TLSWorkspace?
    ) -> PeerCaller {
        PeerCaller(
            epoll: epoll, for: purpose, life: life, name: member.name, keyring: keyring, tls: tls,
            workspace: workspace, resolver: resolver,
            cluster: { self.clusterID.load(ordering: .acquiring) })
    }

    // MARK: The lease

    /// The lease as the control thread last said.
    ///
    /// The numbers may be of different leases: any mixture is one that the node may serve by,
    /// since an end holds whatever is settled, and what is settled or delivered stays so.
    package var lease: ServeLease {
        UnsafeSwitches.active.lease(
            ServeLease(
                end: Instant(nanoseconds: leaseEnd.load(ordering: .acquiring)),
                settled: settledEpoch.load(ordering: .acquiring),
                delivered: deliveredHandOff.load(ordering: .acquiring)))
    }

    package func setLease(_ lease: ServeLease) {
        settledEpoch.store(lease.settled, ordering: .releasing)
        deliveredHandOff.store(lease.delivered, ordering: .releasing)
        leaseEnd.store(lease.end.nanoseconds, ordering: .releasing)
    }

    // MARK: Up

    /// Leaves a mail; false where too many wait.
    @discardableResult
    package func post(_ mail: ControlMail) -> Bool {
        mailbox.post(mail) { waiting in
            guard waiting.count >= Self.mailLimit else { return true }
            return switch mail {
            case .linkClosed, .request, .replicate, .heatCounted, .decided: false
            default: true
            }
        }
    }

    // MARK: Down

    /// Begins something that all loops have to do.
    func expectLoops(_ count: Int) {
        loopsLeft.store(count, ordering: .releasing)
    }

    /// A loop has done it; the last one tells the control thread.
    package func acknowledge() {
        guard loopsLeft.wrappingSubtract(1, ordering: .acquiringAndReleasing).newValue == 0 else {
            return
        }
        post(.loopsAcknowledged)
    }
}
