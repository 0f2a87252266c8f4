// Reads of values on flash. Such a command runs at once, like any other, and only its reply waits.
//
// The log never changes a value, so the reply shows the item as it was when the command ran.
import Primitives
public import Storage

/// The place in a reply at which a value on flash belongs.
public struct ValueGap: Equatable, Sendable {
    /// The item's key.
    public let key: [UInt8]
    /// The location of the missing bytes.
    public let place: FlashPlace
    /// The command's reply, as offsets that count like ``ReplyBuffer/count``.
    public let reply: Range<Int>
    /// The offset of the missing bytes.
    let offset: Int
    /// The command's reply if the value is lost.
    let miss: [UInt8]

    /// Returns `bytes`, which begin at offset `base`, with a value or a miss for each gap.
    public static func fill(
        _ gaps: [ValueGap], with values: [[UInt8]?], in bytes: [UInt8], base: Int
    ) -> [UInt8] {
        var whole: [UInt8] = []
        var done = 0
        // The last line of a `get` follows, and must not double the buffer of a large value.
        whole.reserveCapacity(values.reduce(bytes.count + 64) { $0 + ($1?.count ?? 0) })
        for (gap, value) in zip(gaps, values) {
            whole += bytes[done..<(value == nil ? gap.reply.lowerBound : gap.offset) - base]
            whole += value ?? gap.miss
            done = (value == nil ? gap.reply.upperBound : gap.offset) - base
        }
        whole += bytes[done...]
        return whole
    }
}

extension ReplyBuffer {
    /// Appends a value on flash, with a gap, to the reply that begins at `start`.
    ///
    /// `miss` writes the reply for a lost value. With `endsLine`, the caller appends a line ending.
    mutating func leaveGap(
        for item: Item, from start: Int, endsLine: Bool = true,
        miss: (inout ByteWriter) -> Void = { _ in }
    ) {
        guard let value = item.flashValue else { preconditionFailure("the value is in memory") }
        bytes.append(unsafe: value.front)
        let offset = count
        bytes.append(unsafe: value.back)
        let end = bytes.count
        miss(&bytes)
        gap = ValueGap(
            key: Array(item.keyBytes), place: value.place,
            reply: start..<end + splicedCount + (endsLine ? 2 : 0), offset: offset,
            miss: Array(bytes.unsafeBytes[end...]))
        bytes.truncate(to: end)
    }

    /// Turns the last reply into a miss if it has a gap, for callers that cannot wait.
    ///
    /// - Returns: True if it had one.
    @discardableResult
    public mutating func giveUpGap() -> Bool {
        guard hasGap, let gap = gap.take() else { return false }
        let rest = Array(bytes.unsafeBytes[(gap.reply.upperBound - splicedCount)...])
        bytes.truncate(to: gap.reply.lowerBound - splicedCount)
        bytes.append((gap.miss + rest).span.bytes)
        return true
    }
}

extension Store {
    /// The number and total size of the values that a hand-off or backup reads ahead.
    private static let readAhead = (count: 32, bytes: 4 << 20)

    /// Returns true if the first key's value is being read from flash, and then reads others too.
    mutating func awaitsValue(
        ofFirst keys: @autoclosure () -> some Sequence<[UInt8]>, mayWait: Bool, at now: Instant
    ) -> Bool {
        guard flashDevice != nil else { return false }
        // Values that are read too far ahead would be evicted again before they are sent.
        let limit = min(Self.readAhead.bytes, statistics.heldBytes / 16)
        var bytes = 0
        for key in keys().prefix(Self.readAhead.count) where bytes <= limit {
            let hash = KeyHash(of: key.span.bytes)
            if let item = find(key.span.bytes, hash: hash, at: now, notBefore: .lowest),
                item.isOnFlash, load(item, mayWait: mayWait, at: now)
            {
                bytes += valueCount(of: item)
            }
            guard bytes > 0 else { return false }
        }
        return bytes > 0
    }
}
