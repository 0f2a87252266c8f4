// Connects the thread that restarts a node in place with the control plane, which leads the steps.
package import ControlPlane
internal import Glibc
internal import NodeTransport
internal import Placement
package import Primitives
package import Routing
internal import Synchronization

/// The cluster state that a process passes on in a restart in place.
///
/// Concatenating two encoded records merges them, so each event loop can encode its own deletes.
package struct ClusterHandover: Sendable {
    /// The control plane's record; nil if the process left the cluster instead.
    var succession: Succession?
    /// The machine's uptime, in nanoseconds, at which clients were no longer read.
    var pausedAt: UInt64 = 0
    /// The deletes that the process still owed.
    package var deletes: [InheritedDelete] = []

    package init(deletes: [InheritedDelete] = []) { self.deletes = deletes }

    /// Returns the predecessor's record and resumes its identity, or nil if it does not apply.
    func resume(_ identity: inout Identity, hasDisk: Bool) -> Succession? {
        guard var succession, succession.resume(&identity, hasDisk: hasDisk) else { return nil }
        let pause = NodeClock.machine.sinceBoot - Int64(clamping: pausedAt)
        succession.pause = .nanoseconds(max(0, pause))
        return succession
    }
}

extension ClusterHandover: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &succession)
        try fields.varint(2, &pausedAt)
        try fields.parts(3, &deletes, limit: OutageLedger.bytesLimit)
    }
}

/// The progress of a restart in place, as the control thread publishes it.
package final class SharedRestart: Sendable {
    /// The interval at which the restarting thread looks for the control plane's answer.
    private static let pollMicroseconds: UInt32 = 200

    private let answer = Mutex<OwnRestart.Effect?>(nil)
    private let pausedAt = Atomic<Int64>(0)
    private let hasArrived = Atomic<Bool>(false)

    /// True once a successor has been admitted, or has waited for that as long as it may.
    package var isAdmitted: Bool { hasArrived.load(ordering: .acquiring) }

    /// Carries out an effect of the control plane, and returns true if that has stopped for good.
    func carryOut(_ effect: OwnRestart.Effect, on node: any ControlledNode) -> Bool {
        guard case .enter(let stage) = effect else {
            answer.withLock { $0 = effect }
            return effect != .prepared && effect != .unsupported
        }
        if stage == .serving { hasArrived.store(true, ordering: .releasing) }
        for loop in 0..<node.loopCount { node.send(.restart(stage), loop: loop) }
        return false
    }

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
    package func stopServing(_ cluster: ClusterShared) { _ = ask(.stop, cluster) }

    /// Returns the control plane's part of the state for the next process.
    package func handover(hasClosedWriters: Bool) -> ClusterHandover {
        var handover = ClusterHandover()
        guard case .stopped(let succession)? = answer.withLock({ $0 }) else { return handover }
        handover.succession = succession
        handover.succession?.hasClosedWriters = hasClosedWriters
        handover.pausedAt = UInt64(clamping: pausedAt.load(ordering: .relaxed))
        return handover
    }
}
