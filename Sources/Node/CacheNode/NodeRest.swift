// Lets the threads of an idle node sleep, because a wakeup costs more than the checks that it runs.
//
// The whole node rests or none of it, since a request on one loop changes the shards, statistics
// and memory that other threads look after. The main thread begins a rest, and any thread ends it.
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

/// Records when a node last had work, and whether it is resting.
final class NodeRest: Sendable {
    /// The time without work after which a node rests; all rates have fallen to zero by then.
    static let quietNanoseconds: Int64 = 3_000_000_000

    private struct State {
        var isResting = false
        var lastWork: Instant
        var stalls: StallWatch
    }

    private let state: Mutex<State>

    init(at now: Instant) { state = Mutex(State(lastWork: now, stalls: StallWatch(at: now))) }

    var isResting: Bool { state.withLock { $0.isResting } }

    /// The stalls of the whole process, which a sleeping event loop cannot notice by itself.
    var stalls: StallWatch { state.withLock { $0.stalls } }

    /// Records work, and returns true if that has ended a rest.
    fileprivate func end(at now: Instant) -> Bool {
        state.withLock { state in
            defer { (state.isResting, state.lastWork) = (false, max(state.lastWork, now)) }
            return state.isResting
        }
    }

    /// Looks for a stall, and returns true if the node rests; `mayBegin` can prevent a new rest.
    fileprivate func review(at now: Instant, mayBegin: () -> Bool) -> Bool {
        let before = state.withLock { state in
            _ = state.stalls.hasStalled(at: now)
            return state
        }
        guard !before.isResting else { return true }
        guard now.nanoseconds - before.lastWork.nanoseconds >= Self.quietNanoseconds, mayBegin()
        else { return false }
        return state.withLock { state in
            state.isResting = state.lastWork == before.lastWork
            return state.isResting
        }
    }
}

extension NodeShared {
    /// Keeps the node awake for a few seconds, and wakes its threads if it is resting.
    func noteWork() {
        let now = clock.now
        guard rest.end(at: now) else { return }
        // A loop that does not wake up must count as hung a second from now.
        for loop in counters { loop.set(.lastTurn, to: UInt64(bitPattern: now.nanoseconds)) }
        for inbox in inboxes { inbox.ring() }
        hotKeys.wakeup.ring()
    }

    /// Begins a rest if it is due, and returns the milliseconds until the next call.
    ///
    /// The thread that prepares memory calls this. Before a long task it must call ``noteWork()``,
    /// or the event loops would take its silence for a stall.
    func reviewRest() -> Int {
        let isResting = rest.review(at: clock.now) { !needsTimers }
        return isResting ? Int(StallWatch.checkInterval.wholeMilliseconds) : 100
    }

    /// True if something depends on frequent housekeeping although no request arrives.
    private var needsTimers: Bool {
        // Programs read shared memory without a request.
        if flushes.isScheduled || regions?.all.isEmpty == false { return true }
        guard let cluster else { return false }
        guard let table = cluster.table.withLock({ $0?.gate.table }) else { return true }
        return table.placement.hasRanges || !table.topology.handOffs.isEmpty
            || table.topology.crossing != nil
    }
}
