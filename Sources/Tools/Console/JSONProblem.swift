// Decodes JSON with snake_case keys. A decoded property must be optional if the previous release
// does not send it.
import ToolClient
import FoundationEssentials

/// An error found while decoding JSON.
public struct JSONProblem: Error, CustomStringConvertible {
    /// The error message, which names the offending JSON member if there is one.
    public let description: String

    init(_ description: String) {
        self.description = description
    }

    fileprivate init(_ error: any Error) {
        func spelled(_ key: any CodingKey) -> String {
            key.stringValue.map { $0.isUppercase ? "_\($0.lowercased())" : "\($0)" }.joined()
        }
        switch error as? DecodingError {
        case .keyNotFound(let key, _): description = "\(spelled(key)) is missing"
        case .typeMismatch(_, let place), .valueNotFound(_, let place):
            let name = place.codingPath.last { $0.intValue == nil }.map(spelled)
            description = name.map { "\($0) has the wrong type" } ?? "it is not a JSON object"
        case .dataCorrupted(let place) where !place.codingPath.isEmpty:
            description = printable(place.debugDescription)
        default: description = "it is not JSON, or has a number that is out of range"
        }
    }
}

extension Decodable {
    /// Reads a JSON object.
    public init(json: [UInt8]) throws(JSONProblem) {
        let decoder = JSONDecoder()
        decoder.keyDecodingStrategy = .convertFromSnakeCase
        do { self = try decoder.decode(Self.self, from: Data(json)) } catch {
            throw JSONProblem(error)
        }
    }

    /// Decodes a server's JSON reply, reporting invalid JSON as an unexpected reply.
    init(json: [UInt8], from server: ServerTarget) throws(ConsoleError) {
        do throws(JSONProblem) { try self.init(json: json) } catch {
            throw .unexpectedReply(server: server.description, reply: "\(error)")
        }
    }
}

/// Throws if the `schema_version` in `json` is not the one that this program supports.
func checkVersion(of json: [UInt8]) throws(JSONProblem) {
    struct Head: Decodable {
        let schemaVersion: Int
    }
    let version = try Head(json: json).schemaVersion
    guard version == reportSchemaVersion else {
        throw JSONProblem(
            "its schema_version is \(version), but this program needs \(reportSchemaVersion)")
    }
}

/// Splits the outermost array or object of valid JSON into its elements, without reformatting them.
func jsonParts(of json: ArraySlice<UInt8>) -> [ArraySlice<UInt8>] {
    var (parts, start, depth) = ([ArraySlice<UInt8>](), json.startIndex, 0)
    var (isText, isEscaped) = (false, false)
    for (index, byte) in zip(json.indices, json) {
        switch byte {
        case _ where isEscaped: isEscaped = false
        case UInt8(ascii: "\\"): isEscaped = true
        case UInt8(ascii: "\""): isText.toggle()
        case _ where isText: continue
        case UInt8(ascii: "{"), UInt8(ascii: "["):
            depth += 1
            if depth == 1 { start = index + 1 }
        case UInt8(ascii: "}"), UInt8(ascii: "]"):
            depth -= 1
            if depth == 0 { return parts + [json[start..<index]] }
        case UInt8(ascii: ",") where depth == 1:
            parts.append(json[start..<index])
            start = index + 1
        default: continue
        }
    }
    return parts
}
