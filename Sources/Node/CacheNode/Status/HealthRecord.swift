// Keeps what the event loops observe for `kiln status`, where any thread can read it.
internal import Coherence
internal import DataPlane
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage
internal import Synchronization
internal import TLS

/// A node's recent outcomes, silent links and duplicate writes.
final class HealthRecord: Sendable {
    fileprivate let outcomes = Mutex(OutcomeWindow())
    /// The nodes that each event loop gets no reply from.
    fileprivate let unreachable = Mutex<[Int: [NodeID]]>([:])
    private let duplicates = Mutex(DuplicateWrites())
    private let mask = Atomic<UInt64>(0)
    /// The costliest loss under the latest table for which it was computed.
    private let loss = Mutex<(epoch: UInt64, value: WorstLoss?)?>(nil)
    /// True if the disk could not take the items that a stop would save.
    let lacksRoomToSave = Atomic(false)

    /// The bits that are 0 in the hash of a key whose writes are to be recorded.
    var writeMask: UInt64 { mask.load(ordering: .relaxed) }

    func record(_ write: DuplicateWrites.Write, at now: Instant) {
        changeDuplicates { $0.record(write, at: now) }
    }

    /// True if memory is as full as when a write was last refused.
    var isStillFull: Bool { outcomes.withLock { $0.bytesAtRefusal != nil } }

    func hasDuplicateWrites(at now: Instant) -> Bool {
        duplicates.withLock { $0.areFound(at: now) }
    }

    fileprivate func changeDuplicates(_ change: (inout DuplicateWrites) -> Void) {
        duplicates.withLock { duplicates in
            change(&duplicates)
            if duplicates.mask != writeMask { mask.store(duplicates.mask, ordering: .relaxed) }
        }
    }

    /// Returns the costliest loss of a machine; the first call for a large table is slow.
    @discardableResult
    func worstLoss(in topology: Topology) -> WorstLoss? {
        if let known = loss.withLock({ $0 }), known.epoch == topology.epoch { return known.value }
        let value = WorstLoss(topology)
        loss.withLock { $0 = (topology.epoch, value) }
        return value
    }
}

extension NodeShared {
    /// Records an event loop's silent links, and for loop 0 the node's counts, once a second.
    func publishHealth(of loop: Int, unreachable: [NodeID], at now: Instant) {
        health.unreachable.withLock { $0[loop] = unreachable.isEmpty ? nil : unreachable }
        guard loop == 0 else { return }
        var totals = RequestOutcomes()
        totals.ownerless = Int(clamping: total(.ownerlessKeys))
        totals.requests = Int(clamping: total(.clientKeys)) + totals.ownerless
        totals.refused = Int(clamping: total(.refusedKeys))
        totals.unanswered = Int(clamping: total(.unansweredKeys))
        totals.soft = cluster?.outages.use { Int(clamping: $0.earlyAnswers + $0.lateAnswers) } ?? 0
        var liveBytes = 0
        for summary in summaries {
            liveBytes += summary.value.statistics.store.liveBytes
            let commands = summary.value.statistics.commands
            totals.withoutMemory += Int(clamping: commands.storeNoMemory)
            totals.writes += Int(clamping: commands.cmdSet &+ commands.storeNoMemory)
        }
        health.outcomes.withLock { $0.record(totals, liveBytes: liveBytes, at: now) }
        health.changeDuplicates { $0.endSecond() }
    }

    /// The earliest expiry of this node's own certificates, in seconds since 1970.
    var certificateExpiry: Int? {
        let listeners = [tls?.context(nil), cluster?.tls?.identity.listener].map { $0?.expiry }
        return (listeners + [cluster?.guest?.certificateExpiry]).compactMap { $0 }.min()
    }
}

extension NodeHealth {
    /// Collects this node's report.
    init(of shared: NodeShared) {
        self.init()
        let now = shared.clock.now
        outcomes = shared.health.outcomes.withLock { $0.recent(at: now) }
        let silent = shared.health.unreachable.withLock { Set($0.values.joined()) }
        unreachable = Array(silent.sorted { $0.value < $1.value }.prefix(Self.unreachableLimit))
        certificateExpiry = shared.certificateExpiry
        for reserve in shared.summaries.map(\.value.statistics.reserve) {
            backupBytes += reserve.bytes
            backupEvictions += Int(clamping: reserve.evictions)
        }
        reserveBytes = shared.shards.pool.reserveLimitBytes
        if let flash = shared.shards.flash {
            let counts = flash.statistics
            flashBytes = Int(clamping: counts.usedBytes)
            flashLimitBytes = Int(clamping: counts.limitBytes)
            flashProblem = flash.problem ?? ""
        } else if shared.configuration.flash != nil {
            flashProblem = "could not be opened"
        }
    }
}
