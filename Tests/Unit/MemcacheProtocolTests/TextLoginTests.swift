import Testing

@testable import MemcacheProtocol

/// The text protocol's login, whose bytes may come in any pieces.
@Suite struct TextLoginTests {
    private static func read(_ text: String) -> String {
        Array(text.utf8).withUnsafeBytes { bytes in
            switch TextLogin(bytes) {
            case .incomplete(let needed): "incomplete \(needed)"
            case .noLine: "no line"
            case .refused(let answer, let count, let closes, let stranger):
                "\(answer.description.dropLast()), \(count) bytes"
                    + (closes ? ", closes" : "") + (stranger.map { ", \($0.reason)" } ?? "")
            case .credentials(let name, let password, let count):
                "\(String(decoding: name, as: UTF8.self))"
                    + "/\(String(decoding: password, as: UTF8.self)), \(count) bytes"
            }
        }
    }

    @Test(
        "one line and its block",
        arguments: [
            ("set k 0 0 6\r\nme you\r\nget a\r\n", "me/you, 21 bytes"),
            ("set k 0 0 8\r\nme a b c\r\n", "me/a b c, 23 bytes"),
            ("set k 0 0 4\r\nmeyo\r\n", "CLIENT_ERROR bad authentication token format, 19 bytes"),
            (
                "set k 0 0 2\r\nme you\r\n",
                "CLIENT_ERROR bad command line termination, 17 bytes, closes"
            ),
            ("set k 0 0 2000\r\n", "CLIENT_ERROR authentication failure, 16 bytes, closes"),
            ("get a\r\n", "CLIENT_ERROR unauthenticated, 7 bytes"),
            ("set k 0 0 x\r\n", "CLIENT_ERROR unauthenticated, 13 bytes"),
            ("ms k 2\r\n", "CLIENT_ERROR unauthenticated, 8 bytes, closes, forbidden"),
            (
                "POST / HTTP/1.1\r\n",
                "CLIENT_ERROR unauthenticated, 17 bytes, closes, httpRequest"
            ),
        ])
    func reads(text: String, meaning: String) { #expect(Self.read(text) == meaning) }

    @Test("more is waited for until all has come")
    func waitsForAll() {
        let login = "set k 0 0 6\r\nme you\r\n"
        for count in 0..<login.utf8.count {
            let needed = count < 13 ? 0 : login.utf8.count
            let part = String(decoding: login.utf8.prefix(count), as: UTF8.self)
            #expect(Self.read(part) == "incomplete \(needed)")
        }
        #expect(Self.read(String(repeating: "x", count: 2_048)) == "incomplete 0")
        #expect(Self.read(String(repeating: "x", count: 2_049)) == "no line")
    }
}
