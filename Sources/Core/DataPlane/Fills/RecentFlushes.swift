// Remembers a shard's last flushes, which overtake the fills that are in flight.
internal import Primitives

/// A shard's last flushes, and the processes that have asked for flushes.
///
/// The cluster's log does not say who has asked for a flush, so the client's node reports that.
struct RecentFlushes: Sendable {
    enum Event: Sendable {
        /// The keys with this prefix were flushed.
        case flush([UInt8])
        /// This process has sent a flush.
        case request(process: UInt32)
    }

    /// The number of events; a miss that is older than all of them is not overtaken.
    static let limit = 256

    private var events: [(step: UInt32, event: Event)] = []
    /// The step of the last event that was dropped, if any.
    private var dropped: UInt32?

    mutating func append(_ event: Event, step: UInt32) {
        if events.count >= Self.limit { dropped = events.removeFirst().step }
        events.append((step, event))
    }

    /// Returns true if a miss's own process has sent a flush since, or may have.
    func excuse(_ miss: Miss) -> Bool {
        if let dropped, miss.precedes(dropped) { return true }
        return events(after: miss).contains {
            if case .request(miss.caller.process) = $0.event { true } else { false }
        }
    }

    /// Returns true if the key was flushed after a miss.
    func cover(_ key: RawSpan, after miss: Miss) -> Bool {
        for case (_, .flush(let prefix)) in events(after: miss)
        where key.withUnsafeBytes({ $0.starts(with: prefix) }) {
            return true
        }
        return false
    }

    private func events(after miss: Miss) -> ArraySlice<(step: UInt32, event: Event)> {
        events[(events.lastIndex { !miss.precedes($0.step) }.map { $0 + 1 } ?? 0)...]
    }
}
