// Pinned keys, which have copies regardless of their traffic. Pins are replicated like the routing
// table, but do not affect ownership, so they start no new epoch.

package import Primitives

/// A pinned key.
public struct Pin: Equatable, Sendable {
    /// The allowed number of copies of a pinned key; the maximum is the most that a status report
    /// can list.
    public static let copiesRange = 1...64
    /// The maximum key length, which is memcached's limit.
    static let keyBytes = 250

    /// The key.
    public var key: [UInt8]
    /// The number of copies, in addition to the owner's item.
    public var copies: Int

    /// Pins a key.
    public init(key: [UInt8], copies: Int) {
        self.key = key
        self.copies = copies
    }
}

/// The pins of a cluster.
public struct PinTable: Equatable, Sendable {
    /// The maximum number of pins, limited because each takes 250 bytes in a snapshot and is
    /// checked four times a second.
    public static let limit = 256

    /// The pins, sorted by key.
    public private(set) var pins: [Pin] = []

    /// Creates an empty table.
    public init() {}

    /// Adds or updates a pin; returns nil on success, or the reason why nothing changed.
    mutating func set(_ pin: Pin) -> Outcome.Reason? {
        guard Pin.copiesRange.contains(pin.copies), (1...Pin.keyBytes).contains(pin.key.count)
        else { return .impossible }
        let place = place(of: pin.key)
        if place < pins.count, pins[place].key == pin.key {
            guard pins[place] != pin else { return .outdated }
            pins[place] = pin
            return nil
        }
        guard pins.count < Self.limit else { return .tooManyPins }
        pins.insert(pin, at: place)
        return nil
    }

    /// Removes a pin; returns nil on success, or the reason why nothing changed.
    mutating func remove(_ key: [UInt8]) -> Outcome.Reason? {
        let place = place(of: key)
        guard place < pins.count, pins[place].key == key else { return .outdated }
        pins.remove(at: place)
        return nil
    }

    private func place(of key: [UInt8]) -> Int {
        pins.firstIndex { !$0.key.lexicographicallyPrecedes(key) } ?? pins.count
    }
}

// In Protobuf's wire format; the schema is Pin in proto/control.proto.
extension Pin: ProtobufMessage {
    package static var blank: Self { Self(key: [], copies: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &key, limit: Self.keyBytes)
        try fields.count(2, &copies)
    }
}
