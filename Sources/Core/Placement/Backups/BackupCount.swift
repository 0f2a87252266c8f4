// The result of asking a backup node for an owner's items.
package import Primitives

/// A number of backed-up items, and of those among them that their backup node lacks.
public struct BackupCount: Equatable, Sendable {
    /// The items that the owner has.
    public var items = 0
    /// The items that the backup node has refused or evicted.
    public var missing = 0

    /// Creates a count.
    public init(items: Int = 0, missing: Int = 0) {
        self.items = items
        self.missing = missing
    }

    /// The share of the items that have a second copy; 1 if there are none.
    public var share: Double {
        missing == 0 ? 1 : 1 - Double(missing) / Double(max(items, missing))
    }

    /// Returns the sum of two counts.
    public static func + (lhs: Self, rhs: Self) -> Self {
        Self(items: lhs.items + rhs.items, missing: lhs.missing + rhs.missing)
    }

    /// Returns true if neither number differs by more than 2 %.
    public func isClose(to other: Self) -> Bool {
        abs(items - other.items) * 50 <= items && abs(missing - other.missing) * 50 <= missing
    }
}

// In Protobuf's wire format; the schema is BackupCount in proto/control.proto.
extension BackupCount: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.int(1, &items, limit: 1 << 40)
        try fields.int(2, &missing, limit: 1 << 40)
    }
}
