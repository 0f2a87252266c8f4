internal import Hummingbird
internal import HummingbirdCore

extension Request {
    /// Returns a query parameter without percent-decoding it, because its bytes may not be valid
    /// UTF-8.
    func encodedParameter(_ name: String) -> String? {
        for part in (uri.query ?? "").split(separator: "&") {
            let sides = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            if sides[0] == name && sides.count == 2 { return String(sides[1]) }
        }
        return nil
    }

    /// All query parameters as `name=value` arguments for an admin command.
    ///
    /// The value of `filter` stays percent-encoded, because the node decodes keys itself.
    var parameterWords: [String] {
        uri.queryParameters.map { name, value in
            "\(name)=\((name == "filter" ? encodedParameter("filter") : nil) ?? String(value))"
        }
    }
}
