import Primitives
import Testing

@testable import Console

@Suite struct JSONProblemTests {
    private struct Answer: Decodable {
        struct Key: Decodable {
            let readsPerS: Double
        }

        let windowMs: Int
        let hotKeys: [Key]
        let silent: [String]?
    }

    private static func problem(_ json: String) -> String? {
        do throws(JSONProblem) { _ = try Answer(json: Array(json.utf8)) } catch {
            return error.description
        }
        return nil
    }

    @Test(arguments: [
        (#"{"hot_keys":[]}"#, "window_ms is missing"),
        (#"{"window_ms":"1","hot_keys":[]}"#, "window_ms has the wrong type"),
        (#"{"window_ms":1,"hot_keys":[{}]}"#, "reads_per_s is missing"),
        (#"{"window_ms":1,"hot_keys":[{"reads_per_s":null}]}"#, "reads_per_s has the wrong type"),
        (#"{"window_ms":1,"hot_keys":[],"silent":[1]}"#, "silent has the wrong type"),
        (
            #"{"window_ms":1,"hot_keys":[]} {}"#,
            "it is not JSON, or has a number that is out of range"
        ),
        (
            #"{"window_ms":1e99,"hot_keys":[]}"#,
            "it is not JSON, or has a number that is out of range"
        ),
        (
            String(repeating: "[", count: 100_000),
            "it is not JSON, or has a number that is out of range"
        ),
        ("[]", "it is not a JSON object"),
    ])
    func problemsNameTheMember(_ json: String, _ text: String) {
        #expect(Self.problem(json) == text)
    }

    @Test(arguments: ["", #","silent":null"#, #","silent":["n1"],"new":[{}]"#])
    func membersMayBeMissingOrNew(_ more: String) {
        #expect(Self.problem(#"{"window_ms":1,"hot_keys":[{"reads_per_s":2}]\#(more)}"#) == nil)
    }

    @Test(arguments: [
        ("[]", [""]), ("[1]", ["1"]),
        (#"{"a":[1,{"b":2}],"c":"],\"}"}"#, [#""a":[1,{"b":2}]"#, #""c":"],\"}""#]),
        (#""a":[{"b":",\\"},[1,2]],"c":3"#, [#"{"b":",\\"}"#, "[1,2]"]), ("", []), ("1", []),
    ])
    func partsStayAsTheyAreWritten(_ json: String, _ parts: [String]) {
        #expect(
            jsonParts(of: Array(json.utf8)[...]).map { String(decoding: $0, as: UTF8.self) }
                == parts)
    }

    @Test func answersCannotMoveTheCursor() {
        let json = JSONText.written(Array("{\"a\":\"\u{1B}[2J\u{9B}2Jé\"}".utf8))
        #expect(json.description == #"{"a":"\u001b[2J\u009b2Jé"}"#)
    }
}
