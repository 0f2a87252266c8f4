/// An invalid size for a sketch or a list of top keys.
public enum HotKeysError: Error, Equatable, Sendable {
    /// The width of a sketch is not a power of two, or is above 2^30.
    case widthNotPowerOfTwo(Int)
    /// A sketch's number of rows is not between 1 and 8.
    case depthOutOfRange(Int)
    /// A top-key list's capacity is not between 1 and 4096.
    case capacityOutOfRange(Int)
}

extension HotKeysError: CustomStringConvertible {
    /// A message that states the problem and the allowed range.
    public var description: String {
        switch self {
        case .widthNotPowerOfTwo(let width):
            "a sketch of width \(width): the width must be a power of two, at most 2^30"
        case .depthOutOfRange(let depth):
            "a sketch of \(depth) rows: 1 through 8 are possible"
        case .capacityOutOfRange(let capacity):
            "a top list of \(capacity) keys: 1 through 4096 are possible"
        }
    }
}
