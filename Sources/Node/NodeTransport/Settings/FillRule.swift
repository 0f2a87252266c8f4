// An exception to the fill leases that plain reads take by themselves.
package import Primitives
internal import Routing

/// A rule for plain reads that miss a key with a given prefix (`--fill-wait PREFIX=MS`).
///
/// They wait for another client's value for up to ``waitMilliseconds``, even before a fill has been
/// seen. With 0, the keys take no part in fill leases.
public struct FillRule: Equatable, Sendable {
    /// The maximum number of rules per node, since every command checks all of them.
    public static let limit = 64
    /// The allowed wait times, in milliseconds.
    public static let waitRange: ClosedRange<UInt32> = 0...ClusterRouter.longestWaitMilliseconds

    /// The key prefix; empty to match all keys.
    public var prefix: [UInt8]
    /// The time that a `get` waits for another client's value, in milliseconds.
    public var waitMilliseconds: UInt32

    /// Creates a rule.
    public init(prefix: [UInt8], waitMilliseconds: UInt32) {
        self.prefix = prefix
        self.waitMilliseconds = waitMilliseconds
    }

    /// Orders rules by their wait, the longest first, and then by their prefix.
    static func isLonger(_ one: Self, than other: Self) -> Bool {
        one.waitMilliseconds == other.waitMilliseconds
            ? one.prefix.lexicographicallyPrecedes(other.prefix)
            : one.waitMilliseconds > other.waitMilliseconds
    }
}

// In Protobuf's wire format; the schema is FillRule in proto/guest.proto.
extension FillRule: ProtobufMessage {
    package static var blank: Self { Self(prefix: [], waitMilliseconds: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bytes(1, &prefix, limit: 250)
        try fields.int(2, &waitMilliseconds, limit: Int(Self.waitRange.upperBound))
    }
}
