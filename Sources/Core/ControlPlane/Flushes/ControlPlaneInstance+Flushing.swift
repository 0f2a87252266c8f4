// Handles prefix flushes, from the client's request to the log entry. A prefix flush does not
// change the routing table, so it never affects epochs or key ownership.

import Placement
import Primitives
import SWIM

/// Prefix flushes queued behind the batch in flight.
struct FlushQueue: Sendable {
    struct Job: Sendable {
        let prefix: [UInt8]
        let ticket: UInt64
    }

    /// The maximum number of prefixes per log entry.
    static let batchLimit = 64
    /// The minimum interval between batches, needed because each batch wakes every event loop in
    /// the cluster and makes every node contact the leader.
    static let pause = Duration.milliseconds(50)

    var waiting: [Job] = []
    /// True while a proposed batch has no outcome yet.
    var isUnderWay = false
    /// The earliest time for the next batch.
    var next = Instant(nanoseconds: .min)

    /// Removes and returns the oldest queued flushes.
    mutating func takeBatch() -> [Job] {
        let batch = Array(waiting.prefix(Self.batchLimit))
        waiting.removeFirst(batch.count)
        return batch
    }
}

extension ControlPlaneInstance {
    mutating func flush(
        _ prefix: [UInt8], _ ticket: UInt64, at now: Instant, _ effects: inout [Effect]
    ) {
        flushing.queue.waiting.append(FlushQueue.Job(prefix: prefix, ticket: ticket))
        proposeFlushes(at: now, &effects)
    }

    /// Proposes the queued flushes, unless it is too soon.
    mutating func proposeFlushes(at now: Instant, _ effects: inout [Effect]) {
        guard !flushing.queue.isUnderWay, !flushing.queue.waiting.isEmpty,
            now >= flushing.queue.next
        else { return }
        let batch = flushing.queue.takeBatch()
        flushing.queue.isUnderWay = true
        flushing.queue.next = now.advanced(by: FlushQueue.pause)
        propose(
            .flushPrefixes(batch.map(\.prefix), sweptThrough: flushing.sweptEverywhere),
            for: .flushes(batch.map(\.ticket)), at: now, &effects)
    }

    /// Handles the outcome of the batch in flight.
    mutating func finishFlushes(
        _ tickets: [UInt64], _ answer: Answer, number: UInt64, at now: Instant,
        _ effects: inout [Effect]
    ) {
        for ticket in tickets {
            if case .done(let epoch) = answer {
                spread(ticket, epoch, flush: number, at: now)
            } else {
                effects.append(.answered(ticket: ticket, answer))
            }
        }
        flushing.queue.isUnderWay = false
        proposeFlushes(at: now, &effects)
    }

    // MARK: The log

    /// Applies a flush entry.
    mutating func flush(
        _ prefixes: [[UInt8]], sweptThrough swept: UInt64, at index: UInt64, _ time: EventTime,
        _ effects: inout [Effect]
    ) -> Outcome {
        var next = state
        let outcome = next.flush(prefixes, sweptThrough: swept, at: index)
        guard next.flushes != state.flushes, let topology = next.topology else { return outcome }
        noteFlushGap(before: next.flushes)
        state = next
        effects.append(.install(update(to: topology)))
        if case .changed = outcome, !prefixes.isEmpty {
            effects.append(.happened(.flushed(prefixes), time))
        }
        return outcome
    }

    /// The prefix flushes to install on this node's shards.
    var knownFlushes: ClusterFlushes {
        ClusterFlushes(
            state.flushes.flushes, newest: state.flushes.newest, gaps: flushing.gaps)
    }

    /// Increments `flushing.gaps` if the new flush list, `next`, may lack flushes that this node's
    /// shards never saw.
    ///
    /// That can happen if a node on an older release, which does not track flushes, has been the
    /// leader, or if too many flushes occurred while this node was down.
    mutating func noteFlushGap(before next: FlushMemory) {
        let hasGap = next.hasGap(
            after: state.flushes, known: flushing.known, applied: appliedIndex)
        // Before the first routing table arrives, a missed flush matters only if this node has
        // inherited items from its previous process.
        if (state.topology != nil || member.heirOf != 0) && hasGap { flushing.gaps += 1 }
    }

    /// Records that the shards have removed the items of all prefix flushes up to this number.
    mutating func flushesSwept(through number: UInt64) {
        flushing.swept = max(flushing.swept, number)
    }

    /// Returns a command that drops fully applied flushes from the replicated state, if no new
    /// flush has arrived for a while.
    ///
    /// Only the leader calls this. The command is not needed while flushes keep coming, because
    /// each new flush drops the fully applied ones.
    mutating func sweptFlushes(_ topology: Topology, at now: Instant) -> Command? {
        guard !state.flushes.flushes.isEmpty, let leaderState else { return nil }
        guard leaderState.lastFlush?.number == state.flushes.latest else {
            self.leaderState?.lastFlush = (state.flushes.latest, now)
            return nil
        }
        let patience: Duration = .milliseconds(settings.flushMemoryMilliseconds)
        let swept = leaderState.sweptFlush(state.flushes.newest, of: topology)
        guard let since = leaderState.lastFlush?.since, now >= since.advanced(by: patience),
            state.flushes.hasSwept(through: swept, topology)
        else { return nil }
        return .flushPrefixes([], sweptThrough: swept)
    }
}
