// The parts of an HTTP request that the admin pages use.
internal import NIOHTTP1

/// The method, path, query and credentials of a request.
struct Request: Sendable {
    let method: HTTPMethod
    /// The normalized URL path, such as `/api/v1/ring`, without repeated or trailing slashes.
    let path: String
    /// The value of the `Authorization` header.
    let authorization: String?
    /// The client's numeric address; nil if it has disconnected.
    let clientAddress: String?
    /// The query parameters, still percent-encoded; the value is nil if a parameter has no `=`.
    private let parameters: [(name: Substring, value: Substring?)]

    init(_ head: HTTPRequestHead, from clientAddress: String?) {
        method = head.method
        authorization = head.headers.first(name: "authorization")
        self.clientAddress = clientAddress
        let target = head.uri.prefix { $0 != "#" }
        let location = target.prefix { $0 != "?" }
        // Strip the scheme and host, because proxies send `http://host/path` (RFC 9112, section
        // 3.2.2).
        let components = location.split(separator: "/").dropFirst(location.first == "/" ? 0 : 2)
        path = "/" + components.joined(separator: "/")
        parameters = target[location.endIndex...].dropFirst().split(separator: "&").map { part in
            let sides = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            return (sides[0], sides.count == 2 ? sides[1] : nil)
        }
    }

    /// Returns a query parameter without percent-decoding it, because its bytes may not be valid
    /// UTF-8.
    func encodedParameter(_ name: String) -> String? {
        parameters.first { $0.name == name && $0.value != nil }?.value.map(String.init)
    }

    /// All query parameters as `name=value` arguments for an admin command.
    ///
    /// The value of `filter` stays percent-encoded, because the node decodes keys itself.
    var parameterWords: [String] {
        parameters.map { name, value in
            "\(name)=\(name == "filter" ? String(value ?? "") : Self.decoded(value ?? ""))"
        }
    }

    /// Percent-decodes `value`, or returns it unchanged if its encoding is invalid.
    private static func decoded(_ value: Substring) -> String {
        let pieces = value.split(separator: "%", omittingEmptySubsequences: false)
        var bytes = Array(pieces[0].utf8)
        for piece in pieces.dropFirst() {
            let digits = piece.prefix(2)
            guard digits.count == 2, digits.allSatisfy(\.isHexDigit),
                let byte = UInt8(digits, radix: 16)
            else { return String(value) }
            bytes += [byte] + piece.dropFirst(2).utf8
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
