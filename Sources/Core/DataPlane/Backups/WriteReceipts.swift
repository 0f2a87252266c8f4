// Receipts let a node repeat a forwarded write without executing it twice (Lee et al.,
// "Implementing Linearizability at Large Scale and Low Latency", SOSP 2015).
//
// A receipt is the write's ID in 8 bytes, the length of its reply in one, and the reply. Writes are
// repeated only after a failure, so receipts are appended without an index, and found by a search.
public import Primitives

/// The receipts of the recent writes that one shard has executed or backed up.
public struct WriteReceipts {
    /// The shard's knowledge of a write.
    public enum Finding: Equatable, Sendable {
        /// The shard's item does not show the write.
        case notExecuted
        /// The write was executed, and had this reply.
        case executed([UInt8])
        /// The write's receipt may have been dropped, or does not have its reply.
        case unknown
    }

    /// The time for which a receipt is kept; a write is repeated for 5 s, and runs within another.
    static let lifetime = Interval.seconds(7)
    /// The size of a block, and the most blocks; 4 MiB hold about 250,000 receipts.
    static let blockBytes = 32 << 10, blockLimit = 128
    private static let headBytes = 9
    /// The length that stands for a reply which is not kept.
    private static let noReply = UInt8.max

    /// The epoch of the table with which all earlier receipts were dropped.
    public private(set) var since: UInt64 = 0
    /// The receipts, oldest first, each block with the time of its last one.
    private var blocks: [(bytes: [UInt8], addedAt: Instant)] = []
    /// The time until which a write may be repeated whose receipt was dropped for lack of room.
    private var incompleteUntil = Instant.distantPast

    /// Calls `body` with the bytes of a receipt.
    static func encode(
        _ id: UInt64, reply: UnsafeRawBufferPointer?, _ body: (UnsafeRawBufferPointer) -> Void
    ) {
        let kept = reply.flatMap { $0.count < noReply ? $0 : nil }
        withUnsafeTemporaryAllocation(byteCount: headBytes + Int(noReply), alignment: 8) { bytes in
            bytes.storeBytes(of: id.littleEndian, as: UInt64.self)
            bytes[headBytes - 1] = kept.map { UInt8($0.count) } ?? noReply
            if let kept {
                UnsafeMutableRawBufferPointer(rebasing: bytes[headBytes...]).copyMemory(from: kept)
            }
            body(UnsafeRawBufferPointer(rebasing: bytes[..<(headBytes + (kept?.count ?? 0))]))
        }
    }

    /// Adds one or more receipts.
    mutating func add(_ receipts: UnsafeRawBufferPointer, at now: Instant) {
        if blocks.isEmpty || blocks[blocks.count - 1].bytes.count + receipts.count > Self.blockBytes
        {
            if blocks.count == Self.blockLimit {
                incompleteUntil = blocks.removeFirst().addedAt + Self.lifetime
            }
            blocks.append(([], now))
            blocks[blocks.count - 1].bytes.reserveCapacity(Self.blockBytes)
        }
        let last = blocks.count - 1
        blocks[last].bytes.append(contentsOf: receipts)
        blocks[last].addedAt = max(blocks[last].addedAt, now)
    }

    /// Frees the receipts of writes that can no longer be repeated.
    mutating func expire(at now: Instant) {
        blocks.removeAll { $0.addedAt + Self.lifetime <= now }
    }

    /// Frees all receipts, because the table of `epoch` has no backup roles.
    mutating func removeAll(in epoch: UInt64) {
        self = WriteReceipts()
        since = epoch
    }

    /// Looks for the receipt of a write.
    public func find(_ id: UInt64, at now: Instant) -> Finding {
        for (bytes, _) in blocks.reversed() {
            var start = 0
            while start + Self.headBytes <= bytes.count {
                let found = bytes.span.bytes.unsafeLoadUnaligned(
                    fromByteOffset: start, as: UInt64.self)
                let length = bytes[start + Self.headBytes - 1]
                start += Self.headBytes
                if UInt64(littleEndian: found) == id {
                    guard length != Self.noReply else { return .unknown }
                    return .executed(Array(bytes[start...].prefix(Int(length))))
                }
                if length != Self.noReply { start += Int(length) }
            }
        }
        return now < incompleteUntil ? .unknown : .notExecuted
    }
}
