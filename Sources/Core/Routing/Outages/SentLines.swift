// Keeps the command lines of the writes in flight, in case their owner or client is lost.
internal import Primitives

/// The command lines of one link's writes in flight, without their values.
///
/// Entries are reused, so recording a line does not allocate once the link has warmed up. The
/// link's limit on requests in flight bounds their number.
struct SentLines {
    /// The circumstances in which a write was sent.
    struct Sending: Sendable {
        /// The epoch of this node's table.
        let epoch: UInt64
        /// The write's deadline, in ``OutageState/steadyTime``.
        let steadyDeadline: Instant
    }

    private var lines: [[UInt8]] = []
    private var sendings: [Sending] = []
    private var free: [Int16] = []

    /// Records the first line of `text`, and returns the number of its entry.
    mutating func add(_ text: UnsafeRawBufferPointer, _ sending: Sending) -> Int16 {
        guard let number = free.popLast() else {
            lines.append(Array(text.firstLine))
            sendings.append(sending)
            return Int16(lines.count - 1)
        }
        lines[Int(number)].removeAll(keepingCapacity: true)
        lines[Int(number)].append(contentsOf: text.firstLine)
        sendings[Int(number)] = sending
        return number
    }

    /// The command line of an entry.
    subscript(number: Int16) -> [UInt8] { lines[Int(number)] }

    /// Frees an entry.
    mutating func release(_ number: Int16) { free.append(number) }

    /// Frees an entry and returns its contents.
    mutating func take(_ number: Int16) -> (line: [UInt8], sending: Sending) {
        release(number)
        return (lines[Int(number)], sendings[Int(number)])
    }
}
