// Tracks the writes to one key, to detect reads that return stale values.

/// The writes of one key, partially ordered by their timestamps.
///
/// A write takes effect between when it was sent and when it is confirmed, either by its
/// acknowledgement or by the first read that returns it. Write B is definitely after write A if B
/// was sent after A was confirmed. A read is definitely after B if it was sent after B was
/// confirmed. If such a read returns A, that is a violation, because A is older than the latest
/// acknowledged write. A write without a reply may or may not have happened, so it rules out
/// nothing until a read returns it. A miss is always allowed, because a cache may drop items.
struct KeyHistory: Sendable {
    /// A client's operation on the key, for the report.
    struct Event: Equatable, Sendable {
        var client: Int
        var text: String
        var start: Int64
        var end: Int64
    }

    /// One write.
    ///
    /// A delete is a write without a value.
    private struct Write {
        var start: Int64
        var knownAt: Int64 = .max
        var cas: UInt64?
    }

    /// The maximum number of events shown when a violation is reported.
    static let eventLimit = 24
    /// The maximum number of writes kept.
    ///
    /// A read that returns a write that is no longer kept is a violation if any later write is
    /// confirmed.
    static let writeLimit = 4_096

    private var writes: [Write] = []
    private var firstWrite = 0
    /// Of all confirmed writes, the one that started last: its start time and its number.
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
    /// Pass the value that `floor` had when the read was sent.
    mutating func check(
        read number: Int, cas: UInt64, floor: (start: Int64, write: Int), at now: Int64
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
            return "it returned write \(number), which completed before write \(floor.write) was"
                + " sent, although that newer write completed before the read"
        }
        if let known = write.cas, known != cas {
            return "write \(number) had the CAS unique \(known) before, now it has \(cas)"
        }
        if write.cas == nil, let other = owner(of: cas) {
            return "write \(number) reuses the CAS unique \(cas) of write \(other)"
        }
        writes[number - firstWrite].cas = cas
        acknowledge(number, at: now)
        return nil
    }

    /// Checks a successful `cas` against write `number`; returns a description of the violation, or
    /// nil.
    ///
    /// Pass the value that `floor` had when the `cas` was sent.
    func check(
        conditionOn number: Int, floor: (start: Int64, write: Int)
    ) -> String? {
        guard number >= firstWrite, number < firstWrite + writes.count else { return nil }
        return writes[number - firstWrite].knownAt < floor.start
            ? "cas succeeded against write \(number), although the newer write \(floor.write)"
                + " completed before the cas was sent" : nil
    }

    /// Adds an event to the report.
    mutating func record(_ event: Event) {
        if events.count >= Self.eventLimit { events.removeFirst() }
        events.append(event)
    }

    private func owner(of cas: UInt64) -> Int? {
        writes.lastIndex { $0.cas == cas }.map { $0 + firstWrite }
    }
}
