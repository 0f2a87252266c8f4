// The `lru_crawler` settings and the limit on concurrent dumps.
internal import Synchronization

/// The settings and counters of key dumps.
///
/// Kiln has no crawler thread, because expired items are reclaimed without one.
final class CrawlerControl: Sendable {
    /// The maximum number of concurrent key dumps.
    ///
    /// Each dump buffers up to twice ``StreamStep/pieceBytes``.
    static let dumpLimit = 8
    /// memcached's default crawler sleep between items, in microseconds.
    static let defaultSleepMicroseconds = 100
    /// memcached's maximum crawler sleep, in microseconds.
    static let longestSleepMicroseconds = 1_000_000

    let isEnabled = Atomic<Bool>(true)
    let sleepMicroseconds = Atomic<Int>(defaultSleepMicroseconds)
    let itemsPerRun = Atomic<Int>(0)
    /// True if `stats sizes` is enabled.
    let tracksSizes = Atomic<Bool>(false)
    let starts = Atomic<UInt64>(0)
    let itemsChecked = Atomic<UInt64>(0)
    fileprivate let running = Atomic<Int>(0)

    /// Dumps running now.
    var runningCount: Int { running.load(ordering: .relaxed) }

    func resetCounts() {
        starts.store(0, ordering: .relaxed)
        itemsChecked.store(0, ordering: .relaxed)
    }
}

/// A permit for one dump, released when the last reference goes away.
final class DumpTicket: Sendable {
    private let control: CrawlerControl

    /// Acquires a permit; fails if the dump limit is reached.
    init?(_ control: CrawlerControl) {
        if control.running.wrappingAdd(1, ordering: .relaxed).newValue > CrawlerControl.dumpLimit {
            // Undo the count here, because `deinit` does not run if this initializer fails.
            control.running.wrappingSubtract(1, ordering: .relaxed)
            return nil
        }
        self.control = control
        control.starts.wrappingAdd(1, ordering: .relaxed)
    }

    deinit {
        control.running.wrappingSubtract(1, ordering: .relaxed)
    }

    func noteChecked(_ count: Int) {
        control.itemsChecked.wrappingAdd(UInt64(count), ordering: .relaxed)
    }
}
