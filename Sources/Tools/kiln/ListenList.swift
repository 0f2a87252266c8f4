import ArgumentParser
import CacheNode
import NodeTransport
import TLS

/// A list of addresses: `-l 127.0.0.1,[::1]:11212,mtls:cache1:0`.
struct ListenList: ExplainedArgument, Equatable {
    let addresses: [ListenAddress]
    /// The listener tags from memcached's `tag[..]:` prefix, which Kiln accepts but ignores.
    let tags: [String]

    init(reading text: String) throws(InvalidValue) {
        var addresses: [ListenAddress] = []
        var tags: [String] = []
        for part in text.split(whereSeparator: { ",; ".contains($0) }) {
            var rest = part
            var address = ListenAddress(host: "")
            while try Self.consumePrefix(of: &rest, for: &address, &tags) {}
            (address.host, address.port) = try Self.hostAndPort(rest)
            addresses.append(address)
        }
        guard !addresses.isEmpty else { throw InvalidValue("it must name at least one address") }
        self.addresses = addresses
        self.tags = tags
    }

    /// Returns the addresses of all lists without duplicates, as memcached does.
    ///
    /// `port` is used for addresses without a port. Addresses with an explicit port 0 are never
    /// duplicates, because each gets its own free port.
    static func distinct(_ lists: [ListenList], port: Int) -> [ListenAddress] {
        var seen: [ListenAddress] = []
        return lists.flatMap(\.addresses).filter { address in
            guard address.port != 0 else { return true }
            var complete = address
            complete.port = address.port ?? port
            defer { seen.append(complete) }
            return !seen.contains(complete)
        }
    }

    // MARK: Prefixes of an address

    /// Consumes one of memcached's address prefixes, such as `notls:`; returns false if there is
    /// none.
    private static func consumePrefix(
        of rest: inout Substring, for address: inout ListenAddress, _ tags: inout [String]
    ) throws(InvalidValue) -> Bool {
        for (word, check) in checks where rest.hasPrefix("\(word):") {
            rest = rest.dropFirst(word.count + 1)
            address.isPlain = check == nil
            address.clientCheck = check
            return true
        }
        if let name = try bracketed("proto", "[", "]", &rest) {
            guard let known = protocols[String(name)] else {
                throw InvalidValue(
                    "proto[\(name)] is not supported: use proto[ascii], proto[binary] or"
                        + " proto[negotiating]")
            }
            address.spoken = known
            return true
        }
        var tag = try bracketed("tag", "[", "]", &rest)
        if tag == nil { tag = try bracketed("tag", "_", "_", &rest) }
        guard let tag else { return false }
        guard (1...8).contains(tag.utf8.count) else {
            throw InvalidValue("the tag \(tag) must have 1 to 8 characters")
        }
        tags.append("tag[\(tag)]")
        return true
    }

    private static let checks: [(String, TLSSettings.ClientCheck?)] = [
        ("notls", nil), ("btls", TLSSettings.ClientCheck.none), ("mtls", .require),
    ]
    private static let protocols: [String: ClientProtocol] = [
        "ascii": .ascii, "binary": .binary, "negotiating": .auto,
    ]

    /// Consumes `proto[name]:` or `tag_name_:` and returns the name; nil if `rest` starts with
    /// something else.
    private static func bracketed(
        _ word: String, _ open: String, _ end: Character, _ rest: inout Substring
    ) throws(InvalidValue) -> Substring? {
        guard rest.hasPrefix(word + open) else { return nil }
        let inner = rest.dropFirst(word.count + 1)
        guard let close = inner.firstIndex(of: end),
            inner[inner.index(after: close)...].first == ":"
        else { throw InvalidValue("expected the form \(word)\(open)NAME\(end):ADDRESS") }
        rest = inner[close...].dropFirst(2)
        return inner[..<close]
    }

    // MARK: Addresses

    /// Returns the host and port of an address.
    ///
    /// An address with two or more colons and no brackets is treated as an IPv6 address without a
    /// port.
    private static func hostAndPort(_ text: Substring) throws(InvalidValue) -> (String, Int?) {
        if text.first == "[" {
            guard let end = text.firstIndex(of: "]") else {
                throw InvalidValue("\(text) is missing the closing bracket of an IPv6 address")
            }
            let host = text[..<end].dropFirst()
            let rest = text[end...].dropFirst()
            guard !host.isEmpty, rest.isEmpty || rest.first == ":" else {
                throw InvalidValue("\(text) is not a valid address: write [::1] or [::1]:11211")
            }
            return (String(host), rest.isEmpty ? nil : try port(rest.dropFirst(), text))
        }
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        guard !text.isEmpty, parts.count != 2 || !parts[0].isEmpty else {
            throw InvalidValue("the host is missing: give a name, an IP address, or * for all")
        }
        return parts.count == 2
            ? (String(parts[0]), try port(parts[1], text)) : (String(text), nil)
    }

    private static func port(_ number: Substring, _ text: Substring) throws(InvalidValue) -> Int {
        guard let port = Int(number), (0...65_535).contains(port) else {
            throw InvalidValue("the port of \(text) must be a number from 0 through 65535")
        }
        return port
    }
}
