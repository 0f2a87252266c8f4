// Tracks the writes to one key, to detect reads that return stale values.

/// The history of writes to one key, used to detect stale reads.
///
/// A write takes effect between when it is sent and when it is confirmed. It is confirmed by its
/// acknowledgement, or by the first read that returns it.
///
/// Suppose write B was sent after write A was confirmed, and a read was sent after B was confirmed.
/// If that read returns A, it is stale, which is a violation. A write without a reply may or may
/// not have happened, so it makes no value stale until a read returns it. A miss is always allowed,
/// because a cache may drop items.
struct KeyHistory: Sendable {
    /// One client operation on the key, kept so that a violation report can show recent history.
    struct Event: Equatable, Sendable {
        var client: Int
        var text: String
        var start: Int64
        var end: Int64
    }

    /// The timing and CAS unique of one set or delete.
    private struct Write {
        var start: Int64
        var knownAt: Int64 = .max
        /// The highest CAS unique that a read has returned with this write, and when it first did.
        var cas: (value: UInt64, seenAt: Int64)?
    }

    /// The maximum number of events shown when a violation is reported.
    static let eventLimit = 24
    /// The maximum number of writes remembered per key.
    ///
    /// If a read returns a forgotten write, it counts as stale when any later write has been
    /// confirmed.
    static let writeLimit = 4_096

    private var writes: [Write] = []
    private var firstWrite = 0
    /// The send time and number of the most recently sent write that is known to have taken effect.
    private(set) var floor = (start: Int64.min, write: -1)
    private(set) var events: [Event] = []

    /// Records a write that is about to be sent; returns its number.
    mutating func begin(at start: Int64) -> Int {
        if writes.count >= Self.writeLimit {
            let dropped = Self.writeLimit / 2
            writes.removeFirst(dropped)
            firstWrite += dropped
        }
        writes.append(Write(start: start))
        return firstWrite + writes.count - 1
    }

    /// Records that a write has happened: it was acknowledged, or a read returned it.
    mutating func acknowledge(_ number: Int, at now: Int64) {
        guard number >= firstWrite else { return }
        let index = number - firstWrite
        writes[index].knownAt = min(writes[index].knownAt, now)
        if writes[index].start > floor.start { floor = (writes[index].start, number) }
    }

    /// Checks a read that returned write `number`; returns a description of the violation, or nil.
    ///
    /// Pass the value that `floor` had at `start`, when the read was sent. A write's CAS unique may
    /// rise, because an item that returns with a removed node gets a new one, but it never falls.
    mutating func check(
        read number: Int, cas: UInt64, floor: (start: Int64, write: Int), from start: Int64,
        at now: Int64
    ) -> String? {
        guard number < firstWrite + writes.count else {
            return "it returned write \(number), which no client sent"
        }
        guard number >= firstWrite else {
            return floor.write > number
                ? "it returned write \(number), long after write \(floor.write) had happened" : nil
        }
        let write = writes[number - firstWrite]
        if write.knownAt < floor.start {
            return "it returned write \(number), but the newer write \(floor.write) had"
                + " completed before the read began"
        }
        if let known = write.cas, cas < known.value, known.seenAt < start {
            return "write \(number) had the CAS unique \(known.value) before, but now has \(cas)"
        }
        if write.cas?.value != cas, let other = owner(of: cas) {
            return "write \(number) reuses the CAS unique \(cas) of write \(other)"
        }
        if write.cas.map({ cas > $0.value }) ?? true {
            writes[number - firstWrite].cas = (cas, now)
        }
        acknowledge(number, at: now)
        return nil
    }

    /// Checks whether a `cas` wrongly succeeded after write `number` had been overwritten.
    ///
    /// Pass the value that `floor` had when the `cas` was sent. Returns a description of the
    /// violation, or nil.
    func check(
        conditionOn number: Int, floor: (start: Int64, write: Int)
    ) -> String? {
        guard number >= firstWrite, number < firstWrite + writes.count else { return nil }
        return writes[number - firstWrite].knownAt < floor.start
            ? "cas succeeded against write \(number), although the newer write \(floor.write)"
                + " completed before the cas was sent" : nil
    }

    /// Adds an operation to the key's recent history, dropping the oldest if the history is full.
    mutating func record(_ event: Event) {
        if events.count >= Self.eventLimit { events.removeFirst() }
        events.append(event)
    }

    private func owner(of cas: UInt64) -> Int? {
        writes.lastIndex { $0.cas?.value == cas }.map { $0 + firstWrite }
    }
}
