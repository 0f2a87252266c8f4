// Keeps the command lines of the writes in flight, in case their owner or client is lost.
internal import Coherence
internal import Primitives

/// The command lines of one link's writes in flight, and the values of those that may be repeated.
///
/// Entries are reused, so recording a line does not allocate once the link has warmed up. The
/// link's limit on requests in flight bounds their number.
struct SentLines {
    /// The circumstances in which a write was sent.
    struct Sending: Sendable {
        /// The epoch of this node's table.
        let epoch: UInt64
        /// The time from which the write can no longer run, in ``FaultState/steadyTime``.
        var steadyEnd: Instant
        /// For a write that may be repeated, its first attempt and the deadline of this one.
        var attempt: (first: RepeatedWrite, end: Instant)?
    }

    /// The most bytes of writes that may be repeated, which is as many as can wait for an owner.
    static let byteLimit = 4 << 20
    /// The size above which an entry's memory is not reused.
    private static let reusedBytes = 4 << 10

    private var lines: [[UInt8]] = []
    private var sendings: [Sending] = []
    private var free: [Int16] = []
    private var bytes = 0

    /// Records a request, and returns the number of its entry.
    mutating func add(_ text: UnsafeRawBufferPointer, _ sending: Sending) -> Int16 {
        var sending = sending
        if sending.attempt != nil {
            if bytes + text.count > Self.byteLimit {
                sending.attempt = nil
            } else {
                bytes += text.count
            }
        }
        let kept = sending.attempt == nil ? text.firstLine : text
        guard let number = free.popLast() else {
            lines.append(Array(kept))
            sendings.append(sending)
            return Int16(lines.count - 1)
        }
        lines[Int(number)].overwrite(with: kept)
        sendings[Int(number)] = sending
        return number
    }

    /// The command line of an entry.
    subscript(number: Int16) -> [UInt8] { lines[Int(number)] }

    /// Frees an entry.
    mutating func release(_ number: Int16) {
        free.append(number)
        guard bytes > 0, sendings[Int(number)].attempt != nil else { return }
        bytes -= lines[Int(number)].count
        if lines[Int(number)].count > Self.reusedBytes { lines[Int(number)] = [] }
    }

    /// Frees an entry and returns its contents.
    mutating func take(_ number: Int16) -> (line: [UInt8], sending: Sending) {
        defer { release(number) }
        return (lines[Int(number)], sendings[Int(number)])
    }
}
