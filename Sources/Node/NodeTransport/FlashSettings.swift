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

    /// Parses `PATH:SIZE`; nil if it is malformed or out of range.
    public init?(argument: String) {
        guard let colon = argument.lastIndex(of: ":"), colon != argument.startIndex,
            let bytes = Self.bytes(in: argument[colon...].dropFirst().lowercased()),
            Self.sizeRange.contains(bytes)
        else { return nil }
        (path, self.bytes) = (String(argument[..<colon]), bytes)
    }

    /// Parses a size such as `64m`, `64mb`, `64mib` or `1.5g`, and rounds it down to whole MiB.
    private static func bytes(in size: String) -> Int? {
        let units: [Character: Int] = ["m": 1, "g": 1 << 10, "t": 1 << 20, "p": 1 << 30]
        let number = size.prefix { !$0.isLetter }
        let suffix = size[number.endIndex...]
        guard let unit = suffix.first.flatMap({ units[$0] }),
            ["", "b", "i", "ib"].contains(String(suffix.dropFirst())), let count = Double(number),
            let mebibytes = UInt32(exactly: (count * Double(unit)).rounded(.down))
        else { return nil }
        return Int(mebibytes) << 20
    }
}
