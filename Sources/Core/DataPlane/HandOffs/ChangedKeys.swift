// A queue of the keys that changed after a hand-off sent them, without duplicates.

/// The keys that a hand-off stream must send again, ordered by their first change.
struct ChangedKeys {
    /// The queue is compacted once at least this many keys have been removed from its front.
    private static let cutting = 1_024

    private var queue: [[UInt8]] = []
    private var first = 0
    /// The queued keys as a set, for fast membership tests.
    private var known: Set<[UInt8]> = []

    var count: Int { known.count }
    var isEmpty: Bool { known.isEmpty }

    func contains(_ key: [UInt8]) -> Bool { known.contains(key) }

    /// Adds a changed key unless it is already queued.
    mutating func insert(_ key: [UInt8]) {
        if known.insert(key).inserted { queue.append(key) }
    }

    /// The oldest key in the queue.
    var next: [UInt8]? { first < queue.count ? queue[first] : nil }

    /// All keys in the queue, oldest first.
    var all: ArraySlice<[UInt8]> { queue[first...] }

    /// Removes ``next`` from the queue.
    mutating func removeNext() {
        known.remove(queue[first])
        queue[first] = []
        first += 1
        if first >= Self.cutting && first * 2 >= queue.count {
            queue.removeSubrange(..<first)
            first = 0
        }
    }
}
