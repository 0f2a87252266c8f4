// Cheap, short-lived handles to stored items.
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
