// The setting `kiln backup`.
import Primitives

/// The prefixes of the keys that a cluster backs up, which are called the chosen keys.
public struct BackupList: Hashable, Sendable {
    /// The maximum number of prefixes.
    public static let limit = 16
    /// The maximum length of a prefix, which is that of a key.
    public static let prefixLimit = 250

    struct Entry: Hashable, Sendable {
        var prefix: [UInt8]
        /// The version below which items were forgotten before their keys were chosen.
        var floor = Version.lowest
    }

    /// The prefixes, in the order in which they were added.
    var entries: [Entry] = []

    /// Creates the list of a new cluster; the empty prefix chooses every key.
    public init(_ prefixes: [[UInt8]] = []) { add(prefixes, floor: .lowest) }

    /// True if no key is chosen.
    public var isEmpty: Bool { entries.isEmpty }

    /// The prefixes, in the order in which they were added.
    public var prefixes: [[UInt8]] { entries.map(\.prefix) }

    /// Returns true if a key is chosen.
    public func contains(_ key: RawSpan) -> Bool { floor(of: key) != nil }

    /// Returns the lowest floor of the prefixes that choose a key; nil if none does.
    func floor(of key: RawSpan) -> Version? {
        key.withUnsafeBytes { key in
            var lowest: Version?
            for entry in entries where key.starts(with: entry.prefix) {
                lowest = min(lowest ?? entry.floor, entry.floor)
            }
            return lowest
        }
    }

    mutating func add(_ added: [[UInt8]], floor: Version) {
        for prefix in added where !prefixes.contains(prefix) {
            entries.append(Entry(prefix: prefix, floor: floor))
        }
    }

    /// True if the list is within its limits.
    public var isValid: Bool {
        entries.count <= Self.limit && entries.allSatisfy { $0.prefix.count <= Self.prefixLimit }
    }
}

// In Protobuf's wire format; the schema is BackupPrefix in proto/topology.proto.
extension BackupList.Entry: ProtobufMessage {
    static var blank: Self { Self(prefix: []) }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &prefix, limit: BackupList.prefixLimit)
        try fields.varint(2, &floor.value)
    }
}
