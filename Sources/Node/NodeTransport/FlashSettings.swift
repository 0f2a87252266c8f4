/// The file that holds a node's evicted values.
public struct FlashSettings: Equatable, Sendable {
    /// The allowed sizes of the file, 16 MiB through 1 PiB.
    public static let sizeRange = (16 << 20)...(1 << 50)
    /// The allowed lower limits on a value's size; a smaller value would free almost no memory.
    public static let minSizeRange = 32...(8 << 20)

    /// The file's path.
    public let path: String
    /// The file's size.
    public let bytes: Int
    /// The size of the smallest value that goes to the file.
    public var minValueBytes = 512
    /// False if the node runs without flash when it cannot use the file, as for `-o ext_path`.
    public var isRequired = true

    /// Parses `PATH:SIZE`, whose size ends in m, g, t or p; nil if it is malformed or out of range.
    public init?(argument: String) {
        let shifts: [Character: Int] = ["m": 20, "g": 30, "t": 40, "p": 50]
        guard let colon = argument.lastIndex(of: ":"), colon != argument.startIndex,
            case let size = argument[colon...].dropFirst().lowercased(),
            let shift = size.last.flatMap({ shifts[$0] }), let count = Int(size.dropLast()),
            (0...Self.sizeRange.upperBound >> shift).contains(count),
            Self.sizeRange.contains(count << shift)
        else { return nil }
        (path, bytes) = (String(argument[..<colon]), count << shift)
    }
}
