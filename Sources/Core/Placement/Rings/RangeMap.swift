// Places keys by sort order, for clusters whose keys are read by range or by prefix.
//
// An application's keys tend to share a prefix. A lookup therefore compares the common prefix of
// all boundaries once, and the search compares only the next 8 bytes, as one integer. A boundary is
// compared in full only if those 8 bytes are equal too.
internal import Primitives

/// The boundaries between ranges of keys.
///
/// A range starts at its boundary and ends just before the next boundary; the first range has no
/// boundary. A lookup compares the prefix, then does a binary search. It does not allocate.
public struct RangeMap: Equatable, Sendable {
    /// The maximum number of boundaries.
    public static let splitLimit = 1 << 16
    /// The maximum length of a boundary, which is the maximum key length.
    public static let splitBytesLimit = 250
    private static let digestBytes = 8

    /// The boundaries in order.
    public let splits: [[UInt8]]
    /// The common prefix of all boundaries.
    private let prefix: [UInt8]
    /// For each boundary, the 8 bytes after the prefix as a big-endian integer, padded with zeros.
    ///
    /// Digests that differ sort in the same order as their boundaries.
    private let digests: [UInt64]

    /// Creates a map from boundaries in any order; with no boundaries, one range covers all keys.
    ///
    /// - Throws: ``PlacementError`` if a boundary is empty, too long or a duplicate.
    public init(_ splits: [[UInt8]]) throws(PlacementError) {
        let sorted = splits.sorted { $0.lexicographicallyPrecedes($1) }
        try Self.check(sorted)
        self.init(checked: sorted)
    }

    init(checked splits: [[UInt8]]) {
        self.splits = splits
        // In a sorted list, the common prefix of the first and last entries is common to all.
        let ends = zip(splits.first ?? [], splits.last ?? [])
        let prefix = ends.prefix { $0 == $1 }.map(\.0)
        digests = splits.map { Self.digest(of: $0.span.bytes, from: prefix.count) }
        self.prefix = prefix
    }

    /// Checks the number, length and order of the boundaries.
    static func check(_ splits: [[UInt8]]) throws(PlacementError) {
        guard splits.count <= splitLimit else {
            throw .tooManySplits(count: splits.count, limit: splitLimit)
        }
        for split in splits {
            guard (1...splitBytesLimit).contains(split.count) else {
                throw .splitLengthOutOfRange(count: split.count, limit: splitBytesLimit)
            }
        }
        for (split, next) in zip(splits, splits.dropFirst()) {
            guard split.lexicographicallyPrecedes(next) else {
                throw .splitsOutOfOrder(.boundary(next))
            }
        }
    }

    /// Returns the index of the range that contains `key`.
    ///
    /// This equals the number of boundaries that sort at or before the key.
    public func index(ofKey key: RawSpan) -> Int {
        switch Self.compare(key, prefix, through: prefix.count) {
        case .before: return 0
        case .after: return splits.count
        case .equal: break
        }
        let digest = Self.digest(of: key, from: prefix.count)
        return digests.indices.partitioningIndex { !isSplit($0, notAfter: key, digest) }
    }
}

extension RangeMap {
    private enum Order {
        case before, equal, after
    }

    /// Returns true if the boundary at `index` sorts at or before `key`.
    ///
    /// The key must begin with the boundaries' common prefix.
    private func isSplit(_ index: Int, notAfter key: RawSpan, _ digest: UInt64) -> Bool {
        if digests[index] != digest { return digests[index] < digest }
        return Self.compare(key, splits[index], through: .max) != .before
    }

    /// Compares the first `limit` bytes of `key` with `other` lexicographically.
    private static func compare(_ key: RawSpan, _ other: [UInt8], through limit: Int) -> Order {
        let count = min(key.byteCount, limit)
        for offset in 0..<min(count, other.count) {
            let byte = key.unsafeLoad(fromByteOffset: offset, as: UInt8.self)
            if byte != other[offset] { return byte < other[offset] ? .before : .after }
        }
        if count == other.count { return .equal }
        return count < other.count ? .before : .after
    }

    /// Returns the 8 bytes of `key` from `start` on, padded with zeros.
    private static func digest(of key: RawSpan, from start: Int) -> UInt64 {
        if key.byteCount >= start &+ digestBytes {
            let word = key.unsafeLoadUnaligned(fromByteOffset: start, as: UInt64.self)
            return UInt64(bigEndian: word)
        }
        var word: UInt64 = 0
        for offset in 0..<digestBytes {
            let place = start &+ offset
            guard place < key.byteCount else {
                return word &<< UInt64(8 &* (digestBytes &- offset))
            }
            word = word &<< 8 | UInt64(key.unsafeLoad(fromByteOffset: place, as: UInt8.self))
        }
        return word
    }
}
