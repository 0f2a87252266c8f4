// The state shared between a clustered node's event loops and its control thread.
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

/// A routing table as installed on the event loops.
package final class ClusterTable: Sendable {
    /// The gate that decides whether to serve a key; each event loop makes its own copy.
    package let gate: ServeGate
    /// The hand-offs in which this node is the source or the target.
    package let handOffs: OwnHandOffs
    /// The prefix flushes up to and including this table's epoch.
    package let flushes: ClusterFlushes
    /// In the process's first table, the prefixes that its log backs up beyond that table.
    package let expectedBackups: BackupList?
    /// The fencing tokens that no node accepts under this table.
    package let endedTokens: EndedTokens

    /// Prepares a table for the process with boot ID `bootID`.
    init(_ table: RoutingTable, _ update: TableUpdate, bootID: UInt64) {
        gate = ServeGate(table)
        handOffs = OwnHandOffs(table, bootID: bootID)
        (flushes, expectedBackups) = (update.flushes, update.expectedBackups)
        endedTokens = update.endedTokens
    }

    /// The same table, with later flushes.
    init(_ table: ClusterTable, _ flushes: ClusterFlushes) {
        gate = table.gate
        handOffs = table.handOffs
        (self.flushes, expectedBackups, endedTokens) = (flushes, nil, table.endedTokens)
    }

    package var topology: Topology { gate.table.topology }
    package var epoch: UInt64 { gate.table.epoch }
}

/// Messages from other threads to the control thread.
package enum ControlMail: Sendable {
    /// The oldest write to the log is on disk.
    case persisted
    /// The disk is full.
    case diskFull
    /// The disk failed, so its contents are unknown.
    case diskFailed(NodeError)
    /// No copy of this node's keys is served any more.
    case copiesRecalled
    /// All event loops have acknowledged the last order.
    case loopsAcknowledged
    /// A loop's link to that member closed or timed out.
    case linkClosed(NodeID)
    /// A trial write has taken this long.
    case diskProbed(Duration)
    /// The progress of a hand-off on this node.
    case handOff(HandOffReport)
    /// The state of this node's backup.
    case backup(BackupReport)
    /// All shards have completed the restamping of this epoch.
    case itemsRestamped(epoch: UInt64)
    /// Requests replicas of one of this node's arcs on the given nodes.
    case replicate(ArcMark, [NodeID])
    /// The load of this node.
    case heatCounted(operations: UInt64, arcs: [HeatReport.Arc])
    /// A client asks for something.
    case request(ControlRequest)
    /// The client disconnected before its request was answered.
    case abandoned(ControlRequest)
    /// A node's decisions about its hot keys; `isActedOn` is false if it only observes.
    case decided([CoherenceMessage.Decision], by: NodeID, isActedOn: Bool)
    /// A client other than a guest or one of Kiln's tools has written for the first time.
    case clientWrote
    /// A guest's bound needs a new epoch.
    case guestAwaits(bound: UInt64)
    /// A step of a restart in place.
    case restart(OwnRestart.Input)
    /// An owner has sent this guest an encoded routing table.
    case table([UInt8])
    /// Leave the cluster.
    case leave
}

/// A serve lease that any thread can read without a lock.
private struct LeaseParts: ~Copyable {
    /// The end, in nanoseconds of the node's clock.
    let end = Atomic<Int64>(0)
    let settled = Atomic<UInt64>(0)
    let delivered = Atomic<UInt64>(0)
    let isReopening = Atomic(false)
}

/// The state that a clustered node's threads share.
package final class ClusterShared: Sendable {
    package let configuration: ClusterConfiguration
    package let keyring: ClusterKeyring
    /// The TLS settings of links; nil if they are not encrypted.
    package let tls: PeerTLS?
    package let resolver: Resolver
    /// This node, as advertised to others.
    package let member: Member
    /// This process's boot ID.
    package let bootID: UInt64

    /// The control thread's mailbox.
    let mailbox: Mailbox<ControlMail>
    /// The queue length above which droppable messages are rejected.
    private static let mailLimit = 4_096

    private let leaseParts = LeaseParts()
    /// This node's way into the cluster if it is a guest; nil on a member.
    package let guest: GuestAccess?
    /// The guests that are connected to this node.
    package let guests = GuestBook()
    /// Flushes that clients of this node have asked for.
    package let flushes = InFlightFlushes()
    /// Set if other nodes may hold copies of items invalidated by the latest flushes.
    package let hasFlushedCopies = Atomic<Bool>(false)
    /// The latest table sent to the event loops, used for status reports.
    package let table = Mutex<ClusterTable?>(nil)
    /// The committed pins; each key's owner replicates it.
    package let pins = Mutex<[Pin]>([])
    /// Recent hand-offs, newest last.
    package let moves = Mutex<[ArcMove]>([])
    /// The event loops' progress on hand-offs.
    package let handOffs = Mutex(HandOffProgress())
    /// The owed deletes, and the counts of soft answers.
    package let outages: SharedOutages
    /// The progress of a restart in place.
    package let restart = SharedRestart()
    /// The event loops' item counts for this node's key ranges.
    package let ranges: RangeStatistics
    /// The keys that the event loops have sampled from their clients.
    package let samples: SharedSamples
    /// The latest cluster metrics.
    package let metrics = Mutex(ClusterMetrics())
    /// The number of event loops that have not acknowledged the last order.
    private let loopsLeft = Atomic<Int>(0)
    /// The cluster ID sent in greetings; 0 until it is known.
    package let clusterID = Atomic<UInt64>(0)
    /// Set once the node has logged its listen addresses.
    package let isAnnounced = Atomic<Bool>(false)
    /// Set once the control thread has exited, whether or not the node left the cluster.
    package let hasEnded = Atomic<Bool>(false)

    init(
        _ configuration: ClusterConfiguration, member: Member, bootID: UInt64, loops: Int,
        guest: GuestAccess? = nil
    ) throws(NodeError) {
        self.guest = guest
        ranges = RangeStatistics(loops: loops)
        samples = SharedSamples(
            loops: loops, backsUpSessions: configuration.resilience.backsUpSessions)
        outages = SharedOutages(
            directory: configuration.guest?.owedDeletesDirectory ?? configuration.dataDirectory)
        self.configuration = configuration
        let keyring = try ClusterKeyring(file: configuration.keyFile)
        self.keyring = keyring
        tls =
            try configuration.linkProof == nil
            ? nil : PeerTLS(configuration.peerTLS, keyring, node: member.name)
        self.member = member
        self.bootID = bootID
        resolver = try Resolver()
        mailbox = try Mailbox()
    }

    /// Returns a connector for outgoing peer links that registers them with `epoll`.
    package func caller(
        _ epoll: Int32, for purpose: PeerGreeting.Purpose, _ workspace: TLSWorkspace?
    ) -> PeerCaller {
        PeerCaller(
            epoll: epoll, for: purpose, bootID: bootID, name: member.name, keyring: keyring,
            tls: tls,
            workspace: workspace, resolver: resolver,
            cluster: { self.clusterID.load(ordering: .acquiring) })
    }

    // MARK: The lease

    /// The serve lease last published by the control thread.
    ///
    /// The fields may come from different leases. Any mix is safe: an expiry time is valid for any
    /// settled epoch, and `settled` and `delivered` never go back.
    package var lease: ServeLease {
        var lease = ServeLease(
            end: Instant(nanoseconds: leaseParts.end.load(ordering: .acquiring)),
            settled: leaseParts.settled.load(ordering: .acquiring),
            delivered: leaseParts.delivered.load(ordering: .acquiring))
        lease.isReopening = leaseParts.isReopening.load(ordering: .acquiring)
        return hasUnsafeSwitches ? UnsafeSwitches.active.lease(lease) : lease
    }

    package func setLease(_ lease: ServeLease) {
        leaseParts.isReopening.store(lease.isReopening, ordering: .releasing)
        leaseParts.settled.store(lease.settled, ordering: .releasing)
        leaseParts.delivered.store(lease.delivered, ordering: .releasing)
        leaseParts.end.store(lease.end.nanoseconds, ordering: .releasing)
    }

    // MARK: From event loops to the control thread

    /// Posts a message; false if it was dropped because the mailbox is full.
    @discardableResult
    package func post(_ mail: ControlMail) -> Bool {
        mailbox.post(mail) { waiting in
            guard waiting.count >= Self.mailLimit else { return true }
            return switch mail {
            case .linkClosed, .request, .replicate, .heatCounted, .decided, .table, .guestAwaits:
                false
            default: true
            }
        }
    }

    /// Tells the control thread, once, that this node's address has clients of its own.
    package func noteDirectWriter() {
        if restart.isFirstDirectWriter() { post(.clientWrote) }
    }

    // MARK: From the control thread to event loops

    /// Sets the number of acknowledgements expected for the next order.
    func expectLoops(_ count: Int) {
        loopsLeft.store(count, ordering: .releasing)
    }

    /// Acknowledges the current order; the last event loop to do so notifies the control thread.
    package func acknowledge() {
        guard loopsLeft.wrappingSubtract(1, ordering: .acquiringAndReleasing).newValue == 0 else {
            return
        }
        post(.loopsAcknowledged)
    }
}
