// The text form of rules, which operators write and read:
//
//     crc32-mod-5
//     murmur3-rendezvous,name=cache1:11211,name=cache2:11211
//     oaat-ring,prefix=memc.sess.key.,skip=14;oaat-mod-3
//
// In a prefix or a name, `%` and two hexadecimal digits stand for a byte.

extension PositionFunction: CustomStringConvertible {
    /// Parses rules that are separated by semicolons, or `xxh3` for the function without rules.
    ///
    /// - Throws: ``PlacementError/invalidRule(_:)`` with the reason.
    public init(text: String) throws(PlacementError) {
        let words = text.split { $0 == ";" || $0.isWhitespace }
        guard !words.isEmpty else { throw .invalidRule(ClientRule.expectedForm) }
        var rules: [ClientRule] = []
        for word in words where words != ["xxh3"] { rules.append(try ClientRule(text: word)) }
        try self.init(rules)
    }

    /// The text form, which contains key prefixes and therefore must not be logged.
    public var text: String { text(showsPrefixes: true) }

    /// The text form with `*` in place of each prefix, for logs and statistics.
    public var description: String { text(showsPrefixes: false) }

    private func text(showsPrefixes: Bool) -> String {
        guard !rules.isEmpty else { return "xxh3" }
        return rules.map { $0.text(showsPrefix: showsPrefixes) }.joined(separator: ";")
    }
}

extension ClientRule: CustomStringConvertible {
    fileprivate static let expectedForm =
        "write HASH-ring, HASH-mod-N, HASH-jump-N or murmur3-rendezvous,name=HOST:PORT,..."

    /// The text form with `*` in place of the prefix.
    public var description: String { text(showsPrefix: false) }

    /// Returns the text form, with the prefix or with `*` in its place.
    public func text(showsPrefix: Bool) -> String {
        var text = hash.name
        switch reduction {
        case .ring: text += "-ring"
        case .modulo(let count): text += "-mod-\(count)"
        case .jump(let count): text += "-jump-\(count)"
        case .rendezvous(let names):
            text += "-rendezvous" + names.map { ",name=" + Self.escaped(Array($0.utf8)) }.joined()
        }
        if !prefix.isEmpty { text += ",prefix=" + (showsPrefix ? Self.escaped(prefix) : "*") }
        return skip > 0 ? text + ",skip=\(skip)" : text
    }

    fileprivate init(text: Substring) throws(PlacementError) {
        let parts = text.split(separator: ",", omittingEmptySubsequences: false)
        let words = parts[0].lowercased().split(separator: "-", omittingEmptySubsequences: false)
        guard let hash = ClientHash.allCases.first(where: { $0.name == words[0] }) else {
            let known = ClientHash.allCases.map(\.name).joined(separator: ", ")
            throw .invalidRule("\"\(words[0])\" is not a known hash; use one of \(known)")
        }
        switch (words.dropFirst().first, words.count, words.last.flatMap { Int($0) }) {
        case ("ring", 2, _): self.init(hash, .ring)
        case ("rendezvous", 2, _): self.init(hash, .rendezvous([]))
        case ("mod", 3, let count?): self.init(hash, .modulo(count))
        case ("jump", 3, let count?): self.init(hash, .jump(count))
        default: throw .invalidRule(Self.expectedForm)
        }
        for option in parts.dropFirst() { try apply(option) }
    }

    private mutating func apply(_ option: Substring) throws(PlacementError) {
        let name = option.prefix { $0 != "=" }
        let value = option.dropFirst(name.count + 1)
        switch (name, reduction) {
        case ("prefix", _) where !value.isEmpty: prefix = try Self.unescaped(value)
        case ("skip", _):
            guard let count = Int(value) else { throw .invalidRule("skip must be a number") }
            skip = count
        case ("name", .rendezvous(let names)):
            let added = String(decoding: try Self.unescaped(value), as: UTF8.self)
            reduction = .rendezvous(names + [added])
        default:
            throw .invalidRule(
                "a rule's options are prefix=TEXT, skip=N and, for rendezvous, name=HOST:PORT")
        }
    }

    private static func escaped(_ bytes: [UInt8]) -> String {
        bytes.map { byte in
            let isPlain = (0x21...0x7E).contains(byte) && !"%,;*".utf8.contains(byte)
            if isPlain { return String(UnicodeScalar(byte)) }
            return (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }

    private static func unescaped(_ text: Substring) throws(PlacementError) -> [UInt8] {
        var (bytes, rest) = ([UInt8](), Array(text.utf8)[...])
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte)
                continue
            }
            let digits = rest.prefix(2).compactMap { Character(UnicodeScalar($0)).hexDigitValue }
            guard digits.count == 2 else {
                throw .invalidRule("% must be followed by two hexadecimal digits")
            }
            bytes.append(UInt8(digits[0] * 16 + digits[1]))
            rest = rest.dropFirst(2)
        }
        return bytes
    }
}
