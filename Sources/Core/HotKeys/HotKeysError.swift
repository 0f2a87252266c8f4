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
            "the sketch width is \(width); it must be a power of two, at most 2^30"
        case .depthOutOfRange(let depth):
            "the sketch depth is \(depth); it must be between 1 and 8"
        case .capacityOutOfRange(let capacity):
            "the capacity of the top-key list is \(capacity); it must be between 1 and 4096"
        }
    }
}
