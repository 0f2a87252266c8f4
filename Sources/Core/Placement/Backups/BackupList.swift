// The setting `kiln backup`.
public import Primitives

/// The prefixes of the keys that a cluster backs up.
public struct BackupList: Hashable, Sendable {
    /// The maximum number of prefixes.
    public static let limit = 16
    /// The maximum length of a prefix, which is that of a key.
    public static let prefixLimit = 250

    struct Entry: Hashable, Sendable {
        var prefix: [UInt8]
        /// The version below which items were discarded before their keys were backed up.
        var floor = Version.lowest
        /// The address bounds from before the keys were backed up, which keep hiding their values.
        var hidden = AddressBounds()
    }

    /// The prefixes, in the order in which they were added.
    var entries: [Entry] = []

    /// Creates the list of a new cluster; the empty prefix covers every key.
    public init(_ prefixes: [[UInt8]] = []) { add(prefixes, floor: .lowest) }

    /// True if no key is backed up.
    public var isEmpty: Bool { entries.isEmpty }

    /// The prefixes, in the order in which they were added.
    public var prefixes: [[UInt8]] { entries.map(\.prefix) }

    /// Returns true if a key is backed up.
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

    /// Returns the epoch before which a node's address hides a key's values.
    ///
    /// Returns nil if no prefix covers the key.
    public func addressBound(of key: RawSpan, at node: NodeID) -> UInt64? {
        key.withUnsafeBytes { key in
            for entry in entries where key.starts(with: entry.prefix) {
                return entry.hidden.epoch(of: node)
            }
            return nil
        }
    }

    /// Returns the index of the longest prefix that covers a key, under which it is counted.
    public func index(of key: RawSpan) -> Int? {
        key.withUnsafeBytes { key in
            entries.indices.lazy.filter { key.starts(with: entries[$0].prefix) }
                .max { entries[$0].prefix.count < entries[$1].prefix.count }
        }
    }

    /// Returns true if this list has a prefix that `other` lacks.
    func isWider(than other: BackupList) -> Bool {
        prefixes.contains { !other.prefixes.contains($0) }
    }

    mutating func add(_ added: [[UInt8]], floor: Version, hidden: AddressBounds = AddressBounds()) {
        for prefix in added where !prefixes.contains(prefix) {
            entries.append(Entry(prefix: prefix, floor: floor, hidden: hidden))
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
        try fields.parts(3, &hidden.entries, limit: AddressBounds.limit)
    }
}
