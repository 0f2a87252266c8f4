// The in-memory log: the newest snapshot, all entries after it, and a few entries before it.

import Primitives

extension RaftInstance {
    /// A server's in-memory Raft log.
    ///
    /// The caller keeps track of the commit index.
    struct Log: Sendable {
        /// The newest snapshot.
        private(set) var snapshot: Snapshot
        /// The index just before the first entry in ``entries``.
        private(set) var baseIndex: LogIndex
        private var baseTerm: Term
        private var entries: [Entry]
        /// The configurations in the log, each with the index at which it takes effect.
        ///
        /// The first is the one in effect at ``baseIndex``.
        private var configurations: [(index: LogIndex, members: Configuration)]
        /// The approximate size in bytes of the entries after the snapshot.
        private(set) var bytesSinceSnapshot: Int

        init(_ state: PersistedState) throws(RaftError) {
            let following = try state.entriesAfterSnapshot()
            snapshot = state.snapshot
            baseIndex = snapshot.index
            baseTerm = snapshot.term
            entries = []
            configurations = [(snapshot.index, snapshot.configuration)]
            bytesSinceSnapshot = 0
            for entry in following {
                guard entry.term >= lastTerm, entry.term <= state.hardState.term else {
                    throw .termsOutOfOrder(index: entry.index, term: entry.term)
                }
                append(entry)
            }
            guard snapshot.term <= state.hardState.term else {
                throw .termsOutOfOrder(index: snapshot.index, term: snapshot.term)
            }
        }

        var lastIndex: LogIndex { baseIndex + LogIndex(entries.count) }
        var lastTerm: Term { entries.last?.term ?? baseTerm }

        /// The newest configuration, committed or not.
        var configuration: Configuration { configurations[configurations.count - 1].members }
        /// The index of the entry that introduced the newest configuration.
        var configurationIndex: LogIndex { configurations[configurations.count - 1].index }

        /// Returns the configuration in effect at `index`.
        func configuration(at index: LogIndex) -> Configuration {
            configurations.last { $0.index <= index }?.members ?? configurations[0].members
        }

        func entry(at index: LogIndex) -> Entry? {
            guard index > baseIndex, index <= lastIndex else { return nil }
            return entries[Int(index - baseIndex - 1)]
        }

        func term(at index: LogIndex) -> Term? {
            index == baseIndex ? baseTerm : entry(at: index)?.term
        }

        /// Returns the first entries of `range`, up to `count` entries and `bytes` bytes.
        ///
        /// At least one entry is returned, even if it exceeds `bytes`.
        func slice(_ range: ClosedRange<LogIndex>, count: Int, bytes: Int) -> [Entry] {
            assert(range.lowerBound > baseIndex && range.upperBound <= lastIndex, "\(range)")
            let start = Int(range.lowerBound - baseIndex - 1)
            let limit = min(Int(range.upperBound - baseIndex), start + count)
            var end = start + 1
            var total = entries[start].weight
            while end < limit, total + entries[end].weight <= bytes {
                total += entries[end].weight
                end += 1
            }
            return Array(entries[start..<end])
        }

        /// Returns all entries of `range`.
        func slice(_ range: ClosedRange<LogIndex>) -> [Entry] {
            slice(range, count: .max >> 1, bytes: .max >> 1)
        }

        /// Returns the approximate size in bytes of the entries after `index`.
        func weight(after index: LogIndex) -> Int {
            entries.suffix(Int(lastIndex - index)).reduce(0) { $0 + $1.weight }
        }

        /// Returns the highest index up to `limit` whose term is at most `term`.
        ///
        /// If a follower has an entry of `term` at `limit`, its log cannot match this one beyond
        /// the returned index.
        func lastIndex(ofTermAtMost term: Term, upTo limit: LogIndex) -> LogIndex {
            var index = min(limit, lastIndex)
            while index > baseIndex, let own = self.term(at: index), own > term { index -= 1 }
            return index
        }

        /// The first entry still in the log that has the same term as the entry at `index`.
        func firstIndex(ofTermAt index: LogIndex) -> LogIndex {
            guard let term = term(at: index) else { return baseIndex + 1 }
            var first = index
            while first > baseIndex + 1, self.term(at: first - 1) == term { first -= 1 }
            return first
        }

        mutating func append(_ entry: Entry) {
            precondition(
                entry.index == lastIndex + 1 && entry.term >= lastTerm,
                "entry \(entry.index) (term \(entry.term)) cannot follow \(lastIndex)"
                    + " (term \(lastTerm))")
            entries.append(entry)
            bytesSinceSnapshot += entry.weight
            if case .configuration(let members) = entry.payload {
                configurations.append((entry.index, members))
            }
        }

        /// Removes the entries from `index` on, including their configurations.
        mutating func truncate(from index: LogIndex) {
            precondition(index > snapshot.index, "cannot truncate compacted entry \(index)")
            guard index <= lastIndex else { return }
            let kept = Int(index - baseIndex - 1)
            for entry in entries[kept...] { bytesSinceSnapshot -= entry.weight }
            entries.removeSubrange(kept...)
            configurations.removeAll { $0.index >= index }
        }

        /// Replaces the start of the log with a snapshot, keeping the last few compacted entries
        /// for followers that lag.
        mutating func compact(to snapshot: Snapshot, keepingCount: Int, keepingBytes: Int) {
            precondition(
                snapshot.index > self.snapshot.index && term(at: snapshot.index) == snapshot.term,
                "the snapshot at \(snapshot.index) is outdated or does not match the log")
            self.snapshot = snapshot
            var base = snapshot.index
            var bytes = 0
            while base > baseIndex, snapshot.index - base < keepingCount {
                bytes += entry(at: base)?.weight ?? 0
                guard bytes <= keepingBytes else { break }
                base -= 1
            }
            drop(through: base)
            bytesSinceSnapshot = 0
            for entry in entries where entry.index > snapshot.index {
                bytesSinceSnapshot += entry.weight
            }
        }

        private mutating func drop(through base: LogIndex) {
            guard base > baseIndex, let term = term(at: base) else { return }
            let members = configuration(at: base)
            entries.removeFirst(Int(base - baseIndex))
            baseIndex = base
            baseTerm = term
            configurations.removeAll { $0.index <= base }
            configurations.insert((base, members), at: 0)
        }

        /// Replaces the whole log by a leader's snapshot.
        mutating func reset(to snapshot: Snapshot) {
            self.snapshot = snapshot
            baseIndex = snapshot.index
            baseTerm = snapshot.term
            entries = []
            configurations = [(snapshot.index, snapshot.configuration)]
            bytesSinceSnapshot = 0
        }
    }
}
