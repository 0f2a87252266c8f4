public import ToolClient
import Console
import Glibc

/// A list of memcached servers, as the settings of clients spell it.
///
/// Entries are separated by commas, semicolons or spaces, and may be quoted as in a Python or PHP
/// array. Weights and options are dropped, because a move reads every server.
public struct ServerList: Equatable, Sendable {
    /// An entry that names no server.
    public struct Problem: Error, Equatable, CustomStringConvertible {
        /// A message that shows the right form.
        public let description: String
    }

    /// The prefixes that clients put before an address.
    private static let schemes = [
        "--server=", "--socket=", "memcached://", "memcache://", "pymemcache://", "tcp://",
        "unix://", "inet6:", "inet:",
    ]
    private static let rightForm =
        "give HOST:PORT,HOST:PORT; a server can also be [IPV6]:PORT or /PATH"

    /// The servers, in the order of the list.
    public private(set) var addresses: [ServerTarget] = []

    /// Parses a list.
    ///
    /// - Throws: ``Problem`` for the first entry that is not understood.
    public init(_ text: String) throws(Problem) {
        // Never print this list, because it may contain a password.
        guard !text.split(whereSeparator: Self.isSeparator).contains(where: Self.hasLogin) else {
            throw Problem(
                description: "--from takes no login: use --from-user and --from-password-file")
        }
        for part in Self.joiningPairs(text).split(whereSeparator: Self.isSeparator) {
            var mayBeAlias = false
            for word in part.split(whereSeparator: \.isWhitespace).map(Self.unquoted) {
                // twemproxy writes `- HOST:PORT:WEIGHT ALIAS`.
                if word.isEmpty || word == "-" { continue }
                if mayBeAlias && !word.contains(":") && !word.hasPrefix("/") {
                    mayBeAlias = false
                    continue
                }
                // The resolver would take a number for an IPv4 address.
                guard !word.allSatisfy(\.isNumber) else {
                    throw Problem(
                        description: "\(word) in --from is a number, not a server: "
                            + Self.rightForm)
                }
                guard let (address, hasWeight) = Self.entry(word) else {
                    let entry = printable(String(word))
                    throw Problem(
                        description: "\(entry) in --from is not a server: \(Self.rightForm)")
                }
                addresses.append(address)
                mayBeAlias = hasWeight
            }
        }
    }

    /// Rewrites each `['host', port]` or `('host', port, weight)` as `'host:port'`.
    private static func joiningPairs(_ text: String) -> String {
        var rest = text.replacing("array(", with: "(").replacing("array (", with: "(")[...]
        var result = ""
        while let character = rest.popFirst() {
            if "[(".contains(character), let (server, end) = pair(startOf: rest) {
                result += "'\(server)'"
                rest = rest[end...].dropFirst()
            } else {
                result.append(character)
            }
        }
        return result
    }

    /// Reads a quoted host and its port, and returns them with the index of the closing bracket.
    private static func pair(startOf text: Substring) -> (String, Substring.Index)? {
        guard let comma = text.firstIndex(of: ","),
            let end = text[comma...].firstIndex(where: "])".contains)
        else { return nil }
        let words = text[..<end].split { $0 == "," || $0.isWhitespace }
        guard (2...3).contains(words.count), words[0].hasPrefix("'") || words[0].hasPrefix("\""),
            words.dropFirst().allSatisfy({ UInt(unquoted($0)) != nil })
        else { return nil }
        let host = unquoted(words[0])
        var bytes = in6_addr()
        let isIPv6 = inet_pton(AF_INET6, String(host), &bytes) == 1
        return ("\(isIPv6 ? "[\(host)]" : String(host)):\(unquoted(words[1]))", end)
    }

    private static func isSeparator(_ character: Character) -> Bool {
        character == "," || character == ";" || character.isNewline
    }

    private static func hasLogin(_ part: Substring) -> Bool {
        part.split(whereSeparator: \.isWhitespace).map(unquoted).contains {
            $0.contains("@") && !$0.hasPrefix("/") && !$0.hasPrefix("unix:")
        }
    }

    /// Removes quotes, and the brackets of an array around them.
    private static func unquoted(_ word: Substring) -> Substring {
        let parts = word.split(omittingEmptySubsequences: false) { $0 == "'" || $0 == "\"" }
        let isBracket = { (text: Substring) in text.allSatisfy("[]()".contains) }
        if parts.count == 3 && isBracket(parts[0]) && isBracket(parts[2]) { return parts[1] }
        // The quotes may enclose the whole list.
        if parts.count == 2, let other = parts.firstIndex(where: isBracket) {
            return parts[1 - other]
        }
        return isBracket(word) ? "" : word
    }

    private static func entry(_ word: Substring) -> (ServerTarget, hasWeight: Bool)? {
        let scheme = schemes.first(where: word.lowercased().hasPrefix) ?? ""
        var text = word.dropFirst(scheme.count)
        // Symfony can name further servers in the query.
        guard !text.drop(while: { $0 != "?" }).contains("[") else { return nil }
        text = text.prefix { $0 != "?" }
        if text.count > 1 && text.hasSuffix("/") { text.removeLast() }
        if text.hasPrefix("/") || text.hasPrefix("unix:") {
            // PHP gives a socket the port 0.
            if text.hasSuffix(":0") { text.removeLast(2) }
            return (try? ServerTarget(String(text))).map { ($0, false) }
        }
        if let address = network(text) { return (address, false) }
        guard let colon = text.lastIndex(of: ":"), UInt(text[colon...].dropFirst()) != nil,
            let address = network(text[..<colon]), address.description == text[..<colon]
        else { return nil }
        return (address, true)
    }

    /// Parses a host with an optional port; the host must be a name or an IP address.
    private static func network(_ text: Substring) -> ServerTarget? {
        guard let address = try? ServerTarget(String(text)),
            case .network(let host, _) = address.location
        else { return nil }
        guard host.contains(":") else {
            let isName = host.allSatisfy { $0.isLetter || $0.isNumber || "-._".contains($0) }
            return isName ? address : nil
        }
        var bytes = in6_addr()
        return inet_pton(AF_INET6, String(host.prefix { $0 != "%" }), &bytes) == 1 ? address : nil
    }
}
