// Distributes event lines from the loops to the watchers' queues.
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// The clients that have run `watch` (watchers), with their subscriptions and queued log lines.
///
/// Each event loop publishes its lines at the end of an iteration. Every watcher has a bounded
/// queue, drained by the loop that serves it. A watcher that falls behind misses lines and is told
/// how many.
final class WatchHub: Sendable {
    /// The maximum number of watchers, as in memcached.
    static let watcherLimit = 20
    /// The queue size per watcher in bytes, like memcached's watcher_logbuf_size.
    static let queueBytes = 256 << 10

    private struct Watcher {
        let number: Int
        let loop: Int
        let interest: WatchInterest
        var queue: [UInt8] = []
        /// Lines missed since the last one queued.
        var skipped: UInt64 = 0
        /// True if the watcher's loop has been woken but has not drained the queue yet.
        var isRung = false
    }

    private struct State {
        var watchers: [Watcher] = []
        var lastNumber = 0
    }

    let clock: NodeClock
    private let state = Mutex(State())
    private let asked = Atomic<UInt16>(0)
    private let lineNumbers = Atomic<UInt64>(0)

    /// The number of log lines that the event loops have produced for watchers.
    let written = Atomic<UInt64>(0)
    /// Events dropped because a loop's buffer was full.
    let dropped = Atomic<UInt64>(0)
    /// Lines put into watchers' queues.
    let sent = Atomic<UInt64>(0)
    /// The number of log lines dropped because a watcher's queue was full.
    let skipped = Atomic<UInt64>(0)

    init(clock: NodeClock) {
        self.clock = clock
    }

    /// The union of all watchers' subscriptions.
    var interests: WatchInterest { WatchInterest(rawValue: asked.load(ordering: .relaxed)) }

    /// The current number of watchers.
    var count: Int { state.withLock { $0.watchers.count } }

    /// Returns the next line number, which lets watchers order lines from different loops.
    func nextLineNumber() -> UInt64 {
        lineNumbers.wrappingAdd(1, ordering: .relaxed).newValue
    }

    /// Adds a watcher served by `loop` and returns its number, or nil at the limit.
    func add(_ interest: WatchInterest, loop: Int) -> Int? {
        state.withLock { state in
            guard state.watchers.count < Self.watcherLimit else { return nil }
            state.lastNumber += 1
            state.watchers.append(Watcher(number: state.lastNumber, loop: loop, interest: interest))
            updateAsked(state)
            return state.lastNumber
        }
    }

    func remove(_ number: Int) {
        state.withLock { state in
            state.watchers.removeAll { $0.number == number }
            updateAsked(state)
        }
    }

    private func updateAsked(_ state: borrowing State) {
        var all: WatchInterest = []
        for watcher in state.watchers { all.formUnion(watcher.interest) }
        asked.store(all.rawValue, ordering: .relaxed)
    }

    /// Removes and returns a watcher's queued lines.
    func takeLines(_ number: Int) -> [UInt8] {
        state.withLock { state in
            guard let position = state.watchers.firstIndex(where: { $0.number == number }) else {
                return []
            }
            state.watchers[position].isRung = false
            defer { state.watchers[position].queue = [] }
            return state.watchers[position].queue
        }
    }

    /// Queues an event loop's log lines for the subscribed watchers and wakes the loops that serve
    /// them.
    func publish(_ tap: borrowing WatchTap, waking inboxes: [LoopInbox]) {
        var rings: [Int] = []
        state.withLock { state in
            for position in state.watchers.indices {
                offer(tap, to: &state.watchers[position])
                let watcher = state.watchers[position]
                if !watcher.isRung && !watcher.queue.isEmpty {
                    state.watchers[position].isRung = true
                    rings.append(watcher.loop)
                }
            }
        }
        for loop in rings { inboxes[loop].ring() }
    }

    private func offer(_ tap: borrowing WatchTap, to watcher: inout Watcher) {
        var start = 0
        for line in tap.lines {
            let range = start..<line.end
            start = line.end
            guard watcher.interest.contains(line.kind) else { continue }
            guard watcher.queue.count + range.count + Self.skipLineBytes <= Self.queueBytes else {
                watcher.skipped += 1
                skipped.wrappingAdd(1, ordering: .relaxed)
                continue
            }
            if watcher.skipped > 0 {
                watcher.queue.append(contentsOf: "skipped=\(watcher.skipped)\n".utf8)
                watcher.skipped = 0
            }
            watcher.queue.append(contentsOf: tap.text.unsafeBytes[range])
            sent.wrappingAdd(1, ordering: .relaxed)
        }
    }

    /// The bytes reserved for the `skipped=` line.
    private static let skipLineBytes = 32

    /// Resets all counters.
    func resetCounts() {
        written.store(0, ordering: .relaxed)
        dropped.store(0, ordering: .relaxed)
        sent.store(0, ordering: .relaxed)
        skipped.store(0, ordering: .relaxed)
    }
}

/// A watcher's registration, removed when the last reference goes away.
final class WatchSubscription: Sendable {
    private let shared: NodeShared
    let number: Int

    /// Registers a watcher; fails if there are too many.
    init?(_ interest: WatchInterest, loop: Int, shared: NodeShared) {
        guard let number = shared.watchers.add(interest, loop: loop) else { return nil }
        self.shared = shared
        self.number = number
        shared.applyWatching()
    }

    deinit {
        shared.watchers.remove(number)
        shared.applyWatching()
    }
}

/// Streams one watcher's lines as they arrive.
struct WatchStream: ReplyStream {
    let subscription: WatchSubscription

    /// True because a watcher sends no more commands; its input is read only to detect a
    /// disconnect.
    var discardsInput: Bool { true }

    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        let lines = shared.watchers.takeLines(subscription.number)
        reply.append(lines.span.bytes)
        return .waiting
    }
}
