// Both nodes of a backup evict on their own, so the owner asks which of its items the other has.
//
// The backup node appends a byte to its answer for each item that it lacks or cannot store. The
// byte is the index of the key's prefix.
import Placement
import Primitives

/// One shard's count of its backed-up items, and of those that the backup node lacks.
public struct BackupTally {
    /// The byte with which a backup node says that it cannot tell now, which voids a count.
    public static let unknown = UInt8.max
    /// The shortest pause between two counts.
    private static let leastPause = Interval.seconds(1)
    /// The pause for each bucket of about five items, which keeps counting under 1 % of a core.
    private static let bucketNanoseconds: Int64 = 250_000

    /// The latest complete count, with the items that were refused since.
    private(set) var result: [BackupCount]?
    /// The count in progress; empty if there is none, or if it is void.
    private var running: [BackupCount] = []
    private var due = Instant.distantPast

    func isDue(at now: Instant) -> Bool { now >= due }

    /// Makes the next count due at once.
    mutating func expire() { due = .distantPast }

    /// Begins a count, or returns false if none is due.
    mutating func begin(prefixes: Int, buckets: Int, at now: Instant) -> Bool {
        guard isDue(at: now) else { return false }
        running = Array(repeating: BackupCount(), count: prefixes)
        let pause = Interval(nanoseconds: Int64(buckets) * Self.bucketNanoseconds)
        due = now + max(Self.leastPause, pause)
        return true
    }

    /// Adds the prefixes of some items, and the backup node's answer about them.
    mutating func add(items: [UInt8], missing: [UInt8]) {
        if missing.contains(where: { $0 >= running.count }) { running = [] }
        guard !running.isEmpty else { return }
        for prefix in items { running[Int(prefix)].items += 1 }
        for prefix in missing { running[Int(prefix)].missing += 1 }
    }

    /// Adds items that the backup node could not store, without waiting for the next count.
    mutating func add(refused: [UInt8]) {
        for prefix in refused.map(Int.init) {
            guard var count = result?.dropFirst(prefix).first else { continue }
            count.missing += 1
            count.items = max(count.items, count.missing)
            result?[prefix] = count
        }
    }

    /// Ends the count; a void one is repeated soon.
    mutating func finish(at now: Instant) {
        if running.isEmpty { due = now + Self.leastPause / 4 } else { result = running }
        running = []
    }
}
