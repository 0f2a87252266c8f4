// Cheap, short-lived handles to stored items.
internal import CIntrinsics
internal import Primitives

/// A live item of a ``Store``.
///
/// It is a pair of addresses, valid until the next call that may move or free items: ``Store/put``,
/// ``Store/extend``, ``Store/setAttributes``, ``Store/remove(_:)``, ``Store/commit`` and
/// ``Store/maintain(at:)``.
public struct Item {
    let layout: ItemLayout
    /// The index entry that points to the item.
    let word: UnsafeMutablePointer<UInt64>
}

extension Item {
    /// Prefetches the start of the value, which is about to be copied.
    public func prefetchValue() {
        for offset in stride(from: 0, to: min(layout.valueCount, 512), by: 64) {
            kiln_prefetch(layout.valueStart + offset)
        }
    }

    /// The key's bytes; valid as long as the item.
    public var keyBytes: UnsafeRawBufferPointer { layout.key }

    /// The bytes of a value that is not on flash; valid as long as the item.
    public var valueBytes: UnsafeRawBufferPointer {
        precondition(!layout.isReference, "the value is on flash")
        return UnsafeRawBufferPointer(start: layout.valueStart, count: layout.valueCount)
    }

    /// True if a client has read the item since it was stored.
    public var wasRead: Bool { layout.wasFetched }

    /// True if eviction has no recent read of the item on record.
    public var isIdle: Bool { Index.frequency(word) == 0 }

    /// Everything set on the item besides its value.
    public var attributes: ItemAttributes { layout.attributes }
}

/// Keeps a segment's bytes in place until it is passed to ``Store/unpin(_:)``.
public struct PinToken: Hashable, Sendable {
    let slot: UInt32
}

/// A value that is sent directly from segment memory.
public struct PinnedValue {
    /// The value's bytes, unchanged until ``Store/unpin(_:)``.
    public let bytes: UnsafeRawBufferPointer
    /// The token for releasing the pin.
    public let token: PinToken
}

extension PinnedValue {
    /// Wraps bytes from outside any store; the token must not be passed to ``Store/unpin(_:)``.
    public init(external bytes: UnsafeRawBufferPointer) {
        self.init(bytes: bytes, token: PinToken(slot: .max))
    }
}

/// Space for a value that is still arriving.
public struct Reservation {
    /// The memory for the value's bytes.
    public let destination: UnsafeMutableRawBufferPointer
    let layout: ItemLayout
    let shape: ItemShape
    let slot: UInt32
}

/// The reason why an item can't be stored.
public enum StoreError: Error, Equatable, Sendable {
    /// Key, value and header together exceed the item size limit (`-I`).
    case tooLarge(bytes: Int, limit: Int)
    /// Memory is full, and eviction is disabled or impossible.
    case outOfMemory
}
