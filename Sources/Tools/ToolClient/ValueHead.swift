// The one parser of the lines that announce a value.

/// A `VALUE` or `VA` line.
public struct ValueHead {
    /// The largest value that any server can accept, which is the maximum of memcached's `-I`.
    public static let valueLimitBytes = 1 << 30

    /// The key, which only a `VALUE` line has.
    public private(set) var key: Bytes?
    /// The size of the value.
    public let count: Int
    /// The client flags and the CAS unique; 0 if the line lacks them.
    public private(set) var (flags, cas): (UInt32, UInt64) = (0, 0)
    /// The seconds that the item has left; nil if it never expires, or the line does not say.
    public private(set) var secondsLeft: Int?
    /// The meta flags `W`, `Z` and `X`: this client fills the key, another does, or it is stale.
    public private(set) var (hasWon, hasLost, isStale) = (false, false, false)

    /// Parses a line; fails if it announces no value or is malformed.
    public init?(_ line: Bytes) {
        var words = Words(line)
        guard let kind = words.next(), kind.equals("VA") || kind.equals("VALUE") else { return nil }
        let isMeta = kind.count == 2
        let (key, flags): (Bytes?, UInt64?) =
            isMeta ? (nil, 0) : (words.next(), words.next()?.number)
        guard let flags = flags.flatMap({ UInt32(exactly: $0) }), let count = words.next()?.number,
            count <= Self.valueLimitBytes
        else { return nil }
        self.count = Int(count)
        (self.key, self.flags) = (key, flags)
        for word in words {
            if let cas = (isMeta ? word.after("c") : word)?.number { self.cas = cas }
            if let flags = word.after("f")?.number { self.flags = UInt32(clamping: flags) }
            if let left = word.after("t")?.smallNumber, left >= 0 { secondsLeft = left }
            hasWon = hasWon || word.equals("W")
            hasLost = hasLost || word.equals("Z")
            isStale = isStale || word.equals("X")
        }
    }
}

/// The item that a `get` found.
public struct FetchedItem: Equatable, Sendable {
    /// The requested key.
    public var key: String
    /// The client flags stored with the value.
    public var flags: UInt32
    /// The CAS unique.
    public var cas: UInt64
    /// The value.
    public var value: [UInt8]
}
