// The output buffer for replies. Small values are copied into it, and large values are sent
// directly from storage.
public import Primitives
public import Storage

/// A large value that is inserted into a reply without being copied out of storage.
public struct Splice {
    /// The offset in the reply buffer at which the value is inserted.
    public let offset: Int

    /// The bytes to send, and the pin to release after sending them.
    public let value: PinnedValue

    /// The shard on which to call ``ShardInstance/unpin(_:)``.
    public let shard: Int

    /// The object that keeps the bytes valid, if they belong to a ``CopiedValue``.
    var keeper: AnyObject?

    /// True if the bytes are pinned in a shard.
    public var isPinned: Bool { shard >= 0 }

    /// True if the caller keeps the bytes valid; see ``ReplyBuffer/splice(external:)``.
    public var isExternal: Bool { !isPinned && keeper == nil }

    /// Returns this splice moved `distance` bytes further into the buffer.
    public func shifted(by distance: Int) -> Splice {
        Splice(offset: offset + distance, value: value, shard: shard, keeper: keeper)
    }
}

/// A value outside the shards, which a read is answered with.
public struct CopiedValue {
    /// The value's bytes.
    public let bytes: UnsafeRawBufferPointer
    fileprivate let keeper: Unmanaged<AnyObject>?

    /// Wraps a value that stays valid as long as `keeper`, or only during a call without one.
    public init(_ bytes: UnsafeRawBufferPointer, keptBy keeper: Unmanaged<AnyObject>? = nil) {
        self.bytes = bytes
        self.keeper = keeper
    }
}

/// The replies to one connection in one event loop iteration, in order.
///
/// Small values are copied into ``bytes``. Values of ``spliceBytes`` or more are pinned in storage
/// and recorded as a ``Splice`` instead. The sender must interleave bytes and splices in order, and
/// release every pin.
public struct ReplyBuffer: ~Copyable {
    /// The size from which values are sent directly from storage instead of being copied.
    ///
    /// Copying a value this large costs more than an extra `sendmsg` iovec.
    public static let spliceBytes = 16 * 1024

    /// The reply bytes, excluding the large values that are sent directly from storage.
    public var bytes: ByteWriter

    /// The large values that are sent directly from storage, ordered by offset.
    public private(set) var splices: [Splice] = []

    /// The total size of the values in ``splices``.
    public private(set) var splicedCount = 0
    /// The value that the last reply lacks, which the caller must take before the next command.
    public var gap: ValueGap?

    /// True if there is a ``gap``.
    @inlinable @inline(__always)
    public var hasGap: Bool { if case .some = gap { true } else { false } }

    /// Creates an empty buffer with room for `capacity` bytes.
    public init(capacity: Int) {
        bytes = ByteWriter(capacity: capacity)
    }

    /// The number of bytes to send, including the values in ``splices``.
    @inlinable @inline(__always)
    public var count: Int { bytes.count + splicedCount }

    /// Records that `value`, pinned by `shard`, follows the bytes appended so far.
    mutating func splice(_ value: PinnedValue, shard: Int, keeper: AnyObject? = nil) {
        splices.append(Splice(offset: bytes.count, value: value, shard: shard, keeper: keeper))
        splicedCount += value.bytes.count
    }

    /// Appends a value, without copying it if it is large and has a keeper.
    @inline(__always)
    mutating func append(_ value: CopiedValue) {
        guard value.bytes.count >= Self.spliceBytes, let keeper = value.keeper else {
            return bytes.append(unsafe: value.bytes)
        }
        splice(PinnedValue(external: value.bytes), shard: -1, keeper: keeper.takeUnretainedValue())
    }

    /// Records that `bytes`, which the caller keeps valid, follow the bytes appended so far.
    public mutating func splice(external bytes: UnsafeRawBufferPointer) {
        splice(PinnedValue(external: bytes), shard: -1)
    }

    /// Removes everything appended after the first `count` bytes.
    ///
    /// - Returns: The removed splices, whose pins the caller must release.
    public mutating func truncate(to count: Int) -> [Splice] {
        bytes.truncate(to: count)
        let kept = splices.prefix { $0.offset <= count }.count
        guard kept < splices.count else { return [] }
        let gone = Array(splices[kept...])
        splices.removeSubrange(kept...)
        splicedCount -= gone.reduce(0) { $0 + $1.value.bytes.count }
        return gone
    }

    /// Empties the buffer but keeps its capacity; all pins must have been released.
    public mutating func removeAll() {
        bytes.removeAll()
        splices.removeAll(keepingCapacity: true)
        splicedCount = 0
    }
}
