// Keeps the command lines of the writes in flight, in case their owner or client is lost.

/// The command lines of one link's writes in flight, without their values.
///
/// Entries are reused, so recording a line does not allocate once the link has warmed up. The
/// link's limit on requests in flight bounds their number.
struct SentLines {
    private var lines: [[UInt8]] = []
    /// The epoch of this node's table when each write was sent.
    private var epochs: [UInt64] = []
    private var free: [Int16] = []

    /// Records the first line of `text`, and returns the number of its entry.
    mutating func add(_ text: UnsafeRawBufferPointer, epoch: UInt64) -> Int16 {
        guard let number = free.popLast() else {
            lines.append(Array(text.firstLine))
            epochs.append(epoch)
            return Int16(lines.count - 1)
        }
        lines[Int(number)].removeAll(keepingCapacity: true)
        lines[Int(number)].append(contentsOf: text.firstLine)
        epochs[Int(number)] = epoch
        return number
    }

    /// The command line of an entry.
    subscript(number: Int16) -> [UInt8] { lines[Int(number)] }

    /// Frees an entry.
    mutating func release(_ number: Int16) { free.append(number) }

    /// Frees an entry and returns its contents.
    mutating func take(_ number: Int16) -> (line: [UInt8], epoch: UInt64) {
        release(number)
        return (lines[Int(number)], epochs[Int(number)])
    }
}
