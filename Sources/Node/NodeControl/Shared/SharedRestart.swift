// Connects the thread that restarts a node in place with the control plane, which leads the steps.
internal import ControlPlane
internal import Glibc
internal import NodeTransport
internal import Placement
package import Primitives
package import Routing
internal import Storage
internal import Synchronization

/// The cluster state that a process passes on in a restart in place.
struct ClusterHandover: Sendable {
    /// The control plane's record.
    var succession: Succession?
    /// The machine's uptime, in nanoseconds, at which clients were no longer read.
    var pausedAt: UInt64 = 0
    /// The deletes that the process still owed.
    var deletes: [OwedDelete] = []
    /// The encoded ``PassedEvents``, so that a fault in them cannot cost the rest of the record.
    var events: [UInt8] = []
    /// The address's bounds for groups of keys.
    var groups = GroupBounds()

    /// Returns the predecessor's record and resumes its identity, or nil if it does not apply.
    func resume(_ identity: inout Identity, hasDisk: Bool) -> Succession? {
        guard var succession, succession.resume(&identity, hasDisk: hasDisk) else { return nil }
        let pause = NodeClock.machine.sinceBoot - Int64(clamping: pausedAt)
        succession.pause = .nanoseconds(max(0, pause))
        return succession
    }
}

extension ClusterHandover: ProtobufMessage {
    static var blank: Self { Self() }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &succession)
        try fields.varint(2, &pausedAt)
        try fields.parts(3, &deletes, limit: OutageLedger.usualBytesLimit)
        try fields.bytes(4, &events, limit: .max)
        try fields.part(5, &groups)
    }
}

/// The state of a restart in place that the threads of a cluster node share.
package final class SharedRestart: Sendable {
    /// The interval at which the restarting thread looks for the other threads' progress.
    private static let pollMicroseconds: UInt32 = 200

    private let answer = Mutex<OwnRestart.Effect?>(nil)
    private let pausedAt = Atomic<Int64>(0)
    /// The owed deletes on their way from the event loops to the record, or back.
    private let deletes = Mutex<[OwedDelete]>([])
    private let hasUnconfirmedChanges = Atomic(false)
    /// The encoded events on their way from the control thread to the record, or back.
    let events = Mutex<[UInt8]>([])
    /// True if this process took its predecessor's place, rather than joining like a new node.
    private let isSuccessor = Atomic<Bool>(false)
    /// The predecessor's last settled epoch, or 0 if this process is no successor.
    private let inheritedEpoch = Atomic<UInt64>(0)
    private let isArriving = Atomic<Bool>(false)
    private let keepsItems = Atomic<Bool>(false)
    /// True if the cluster knows that this node's clients drop writes while it is down.
    private let dropsWrites = Atomic(false)
    private let hasDirectWriter = Atomic(false)
    /// The times by which other members' successors are due.
    private let successors = Mutex<[NodeID: Instant]>([:])

    /// Records that a member has closed its links for a restart in place.
    package func noteRestart(of member: NodeID, at now: Instant) {
        successors.withLock { $0[member] = now.advanced(by: RestartStage.longestPause) }
    }

    func restartingMembers(at now: Instant) -> [NodeID] {
        successors.withLock { due in
            due = due.filter { now < $0.value }
            return Array(due.keys)
        }
    }

    /// Carries out an effect of the control plane, and returns true if that has stopped for good.
    func carryOut(_ effect: OwnRestart.Effect, on node: any ControlledNode) -> Bool {
        guard case .enter(let stage) = effect else {
            answer.withLock { $0 = effect }
            return effect != .prepared && effect != .unsupported
        }
        for loop in 0..<node.loopCount { node.send(.restart(stage), loop: loop) }
        isArriving.store(stage == .arriving, ordering: .releasing)
        return false
    }

    // MARK: The old process

    /// Posts a step and waits for its answer; nil if the control thread has ended without one.
    private func ask(_ input: OwnRestart.Input, _ cluster: ClusterShared) -> OwnRestart.Effect? {
        answer.withLock { $0 = nil }
        cluster.post(.restart(input))
        while true {
            let hasEnded = cluster.hasEnded.load(ordering: .acquiring)
            if let answer = answer.withLock({ $0 }) { return answer }
            if hasEnded { return nil }
            usleep(Self.pollMicroseconds)
        }
    }

    /// Prepares the cluster while the node still serves; false if the node must leave it instead.
    package func prepare(_ cluster: ClusterShared) -> Bool {
        defer { pausedAt.store(NodeClock.machine.sinceBoot, ordering: .relaxed) }
        return ask(.prepare, cluster) == .prepared
    }

    /// Stops serving other nodes and gives the lease back; the control thread then ends.
    ///
    /// The event loops must still run, and no longer read clients.
    ///
    /// - Returns: The record for the next process; only the owed deletes if the node has left.
    package func stopServing(_ cluster: ClusterShared, hasClosedWriters: Bool) -> [UInt8] {
        guard case .stopped(var succession)? = ask(.stop, cluster) else {
            return ClusterHandover(deletes: deletes.withLock { $0 }).protobuf
        }
        succession.hasClosedWriters =
            hasClosedWriters || hasUnconfirmedChanges.load(ordering: .acquiring)
        return ClusterHandover(
            succession: succession,
            pausedAt: UInt64(clamping: pausedAt.load(ordering: .relaxed)),
            deletes: deletes.withLock { $0 }, events: events.withLock { $0 },
            groups: cluster.outages.use { $0.groups }
        ).protobuf
    }

    /// Records that some writers will get no reply, because a backup node has not confirmed.
    package func recordUnconfirmedChanges() {
        hasUnconfirmedChanges.store(true, ordering: .releasing)
    }

    /// Adds the deletes that an event loop owes to the record for the next process.
    package func bequeath(_ owed: [OwedDelete]) { deletes.withLock { $0 += owed } }

    // MARK: The successor

    /// Records that this process takes its predecessor's place in the cluster.
    func succeed(_ predecessor: Succession) {
        inheritedEpoch.store(predecessor.settledEpoch, ordering: .releasing)
        isSuccessor.store(true, ordering: .releasing)
    }

    /// Returns true unless an epoch is known to have begun before this process.
    package func isNew(epoch: UInt64) -> Bool { epoch > inheritedEpoch.load(ordering: .acquiring) }

    /// Records the `--after-outage` that is in force when a routing table arrives.
    func note(_ setting: AfterOutage) { keepsItems.store(setting == .keep, ordering: .releasing) }

    /// Records what the cluster knows about this node's clients.
    func note(_ addresses: AddressBook, of node: NodeID) {
        dropsWrites.store(addresses.dropsWrites(at: node), ordering: .releasing)
    }

    /// Returns true only at the first call.
    func isFirstDirectWriter() -> Bool {
        !hasDirectWriter.load(ordering: .relaxed)
            && !hasDirectWriter.exchange(true, ordering: .relaxed)
    }

    /// True if this address, once reopened, would hide its older values.
    package var wouldHide: Bool {
        dropsWrites.load(ordering: .acquiring) && !keepsItems.load(ordering: .acquiring)
    }

    /// False if the cluster keeps all items.
    package var mayDiscard: Bool {
        isSuccessor.load(ordering: .acquiring) || !keepsItems.load(ordering: .acquiring)
    }

    /// Adds the deletes from files, unless a predecessor has handed over its exact list.
    ///
    /// A predecessor that left the cluster made its list while it still read its clients.
    func addSaved(_ saved: [OwedDelete]) {
        let isExact = isSuccessor.load(ordering: .acquiring)
        deletes.withLock { if !isExact || $0.isEmpty { $0 = OwedDelete.merge($0, saved) } }
    }

    /// Calls `body` with the inherited deletes, which no other event loop then gets.
    package func inherit(_ body: ([OwedDelete]) -> Void) {
        deletes.withLock { deletes in
            body(deletes)
            deletes = []
        }
    }

    /// Waits until the process may read its predecessor's clients, for two seconds at most.
    ///
    /// The event loops and the control thread must be running.
    package func awaitServing(_ cluster: ClusterShared, on node: any ControlledNode) {
        let end = node.clock.now.advanced(by: RestartStage.longestPause)
        while node.clock.now < end || deletes.withLock({ !$0.isEmpty }) {
            let isServing =
                isSuccessor.load(ordering: .acquiring)
                ? !isArriving.load(ordering: .acquiring) : node.clock.now < cluster.lease.end
            if isServing && deletes.withLock({ $0.isEmpty }) { return }
            usleep(Self.pollMicroseconds)
        }
    }
}
