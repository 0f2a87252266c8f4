// Counters are the only complete record of clients: they include commands that no log reports.

/// Numbers of commands on keys.
public struct Traffic: Equatable, Sendable {
    /// Keys that were read.
    public var reads = 0
    /// Storage commands, successful or not.
    public var stores = 0
    /// Deletes that found an item.
    public var deletes = 0
    /// Increments, decrements and touches that found an item.
    public var updates = 0
    /// Deletes, increments, decrements and touches that found no item.
    public var misses = 0
    /// Flushes of all keys or of a prefix.
    public var flushes = 0

    /// Creates counts of zero.
    public init() {}

    /// The number of commands that were meant to change something.
    public var writes: Int { stores + deletes + updates + misses + flushes }
    /// The number of all commands.
    public var commands: Int { reads + writes }

    var numbers: [Int] { [reads, stores, deletes, updates, misses, flushes] }

    init?(numbers: [Int]) {
        guard numbers.count == 6 else { return nil }
        (reads, stores, deletes) = (numbers[0], numbers[1], numbers[2])
        (updates, misses, flushes) = (numbers[3], numbers[4], numbers[5])
    }

    func combined(with other: Traffic, _ combine: (Int, Int) -> Int) -> Traffic {
        Traffic(numbers: zip(numbers, other.numbers).map(combine)) ?? self
    }
}

/// Separates the commands of clients from the caller's own, over all servers of one side.
public struct TrafficMeter: Equatable, Sendable {
    /// The counters of one server process.
    public struct Sample: Equatable, Sendable {
        /// A word that identifies the process.
        public var process: String
        /// The counters since it started.
        public var counts: Traffic

        /// Creates a sample.
        public init(process: String, counts: Traffic) {
            self.process = process
            self.counts = counts
        }
    }

    /// The caller's commands since the last reading; it counts each one before sending it.
    public var own = Traffic()
    /// The caller's deletes whose replies have not arrived.
    public var unanswered = 0
    /// True if clients have written since the move began, or that cannot be ruled out.
    public var hasClientWrites = false
    private var samples: [Sample] = []

    /// Creates a meter whose first reading is its baseline.
    public init() {}

    /// Returns the commands of clients since the previous reading.
    public mutating func read(_ current: [Sample]) -> Traffic {
        defer { (samples, own, unanswered) = (current, Traffic(), 0) }
        guard !samples.isEmpty else { return Traffic() }
        var total = Traffic()
        var wasReset = false
        for sample in current {
            let before = samples.first { $0.process == sample.process }?.counts ?? Traffic()
            let growth = sample.counts.combined(with: before, -)
            wasReset = wasReset || growth.numbers.contains { $0 < 0 }
            total = total.combined(with: growth, +)
        }
        var clients = total.combined(with: own) { max(0, $0 - $1) }
        let deletes = min(clients.deletes, unanswered)
        clients.deletes -= deletes
        clients.misses -= min(clients.misses, unanswered - deletes)
        // `stats reset` may have hidden any write.
        if wasReset { clients.misses += 1 }
        if clients.writes > 0 { hasClientWrites = true }
        return clients
    }

    /// The meter as text, from which a later run can tell whether clients wrote in between.
    public var record: String {
        let head = [hasClientWrites ? 1 : 0, unanswered] + own.numbers
        let rows = [("1", head)] + samples.map { ($0.process, $0.counts.numbers) }
        return rows.map { ([$0] + $1.map(String.init)).joined(separator: " ") }
            .joined(separator: "\n")
    }

    /// Continues the meter of an earlier run with the `current` counters.
    ///
    /// Client writes are assumed if the record is unreadable, or if half of its processes are gone
    /// together with their counters.
    public init(resuming record: String, with current: [Sample]) {
        let rows = record.split(separator: "\n").map { line in
            let words = line.split(separator: " ")
            let numbers = words.dropFirst().compactMap { Int($0) }
            return (name: String(words.first ?? ""), numbers: numbers.filter { 0..<1 << 53 ~= $0 })
        }
        samples = rows.dropFirst().compactMap { row in
            Traffic(numbers: row.numbers).map { Sample(process: row.name, counts: $0) }
        }
        let survivors = samples.count { old in current.contains { $0.process == old.process } }
        if let head = rows.first, head.name == "1", survivors * 2 > rows.count - 1,
            let own = Traffic(numbers: Array(head.numbers.dropFirst(2)))
        {
            (hasClientWrites, unanswered, self.own) = (head.numbers[0] != 0, head.numbers[1], own)
        } else {
            hasClientWrites = true
        }
        _ = read(current)
    }
}
