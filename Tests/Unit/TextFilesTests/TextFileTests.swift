import Glibc
import TextFiles
import Testing

@Suite struct TextFileTests {
    private static func utf16(_ text: String, isBigEndian: Bool = false) -> [UInt8] {
        text.utf16.flatMap { unit in
            let bytes = [UInt8(truncatingIfNeeded: unit), UInt8(unit >> 8)]
            return isBigEndian ? bytes.reversed() : bytes
        }
    }

    /// The same text as different programs save it.
    @Test(arguments: [
        Array("a\né = 1".utf8), Array("\u{FEFF}a\né = 1\n".utf8), Array("a\r\né = 1\r\n".utf8),
        Array("a\ré = 1\r".utf8), Array("a\n\u{FEFF}é = 1\n".utf8),
        utf16("\u{FEFF}a\r\né = 1\r\n"), utf16("\u{FEFF}a\né = 1", isBigEndian: true),
        utf16("a\né = 1"), utf16("a\né = 1", isBigEndian: true),
    ])
    func oneTextHasManyForms(_ bytes: [UInt8]) throws {
        let lines = try TextFile(bytes).lines.map { try $0.text() }
        #expect(lines == ["a", "é = 1"])
    }

    @Test func blankLinesCount() throws {
        let lines = Array(try TextFile(Array("\n\r\n\r x \t\u{A0}\n\n".utf8)).lines)
        #expect(lines.map(\.number) == [1, 2, 3, 4, 5])
        #expect(lines.map { Array($0.trimmed) } == [[], [], [], Array("x".utf8), []])
        #expect(Array(try TextFile([]).lines).isEmpty)
    }

    @Test(arguments: [
        ("it's", "it's"), (" a b ", "a b"), ("\"a b\"", "a b"), (" 'a' ", "a"), ("\"a'", "\"a'"),
        ("\"\"", "\"\""), ("\"", "\""),
    ])
    func marksAreTakenOffInPairs(_ text: String, _ bare: String) {
        #expect(Array(TextFile.bare(Array(text.utf8)[...])) == Array(bare.utf8))
    }

    @Test func aLineThatIsNoTextIsNamed() throws {
        let file = try TextFile(Array("a\n".utf8) + [0x63, 0xE9] + Array("\nb\0\nc".utf8))
        let lines = Array(file.lines)
        #expect(try lines[0].text() == "a" && lines[3].text() == "c")
        let latin = #expect(throws: TextProblem.self) { try lines[1].text() }
        #expect(latin?.line == 2 && latin?.reason.contains("save the file as UTF-8") == true)
        let zero = #expect(throws: TextProblem.self) { try lines[2].text() }
        #expect("\(try #require(zero))".hasPrefix("line 3: it contains a zero byte"))
    }

    @Test(
        arguments: [
            [0xFF, 0xFE, 0, 0, 0x61, 0, 0, 0], [0xFF, 0xFE, 0x61], [0xFF, 0xFE, 0x00, 0xD8],
        ] as [[UInt8]])
    func whatCannotBeReadIsRefused(_ bytes: [UInt8]) {
        let problem = #expect(throws: TextProblem.self) { try TextFile(bytes) }
        #expect(problem?.reason.hasSuffix("save it as UTF-8") == true)
    }

    @Test func filesHaveALimitAndSecretsAMode() throws {
        let path = "/tmp/kiln-text-\(getpid())"
        defer { unlink(path) }
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0o644)
        #expect(write(descriptor, "12345", 5) == 5)
        close(descriptor)
        #expect(try TextFile(path: path, limitBytes: 5).bytes.count == 5)
        func reason(_ path: String, _ limit: Int, isSecret: Bool = false) -> String {
            do throws(TextProblem) {
                _ = try TextFile(path: path, limitBytes: limit, isSecret: isSecret)
                return ""
            } catch { return error.reason }
        }
        #expect(reason(path, 4) == "it has more than 4 bytes")
        #expect(reason(path, 5, isSecret: true) == "other users can read it: chmod 600 \(path)")
        #expect(reason("/tmp", 5).hasPrefix("it cannot be read: "))
        #expect(reason("\(path)-not", 5).hasPrefix("it cannot be opened: "))
    }
}
