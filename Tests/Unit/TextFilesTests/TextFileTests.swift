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

    private static func read(_ bytes: [UInt8], isPipe: Bool, limit: Int = 99) throws -> [String] {
        var ends: [Int32] = [-1, -1]
        var path = "/tmp/kiln-text-\(getpid())-\(UInt64.random(in: 0...UInt64.max))"
        if isPipe {
            try #require(pipe(&ends) == 0)
            _ = fcntl(ends[1], F_SETFD, FD_CLOEXEC)
            path = "/dev/fd/\(ends[0])"
        } else {
            ends[1] = open(path, O_WRONLY | O_CREAT | O_EXCL, 0o600)
        }
        defer { _ = isPipe ? close(ends[0]) : unlink(path) }
        #expect(write(ends[1], bytes, bytes.count) == bytes.count)
        close(ends[1])
        return try TextFile(path: path, limitBytes: limit).lines
            .map { String(decoding: $0.trimmed, as: UTF8.self) }
    }

    @Test(
        arguments: [
            "a\né = 1", "\u{FEFF}a\né = 1\n", "a\r\né = 1\r\n", "a\ré = 1\r", "a\n\u{FEFF}é = 1\n",
        ], [false, true])
    func oneTextHasManyForms(_ text: String, _ isPipe: Bool) throws {
        #expect(try Self.read(Array(text.utf8), isPipe: isPipe) == ["a", "é = 1"])
    }

    @Test(arguments: [false, true])
    func utf16NeedsARegularFile(_ isBigEndian: Bool) throws {
        let bytes = Self.utf16("\u{FEFF}a\r\né = 1", isBigEndian: isBigEndian)
        #expect(try Self.read(bytes, isPipe: false) == ["a", "é = 1"])
        #expect(throws: TextProblem.notText) { try Self.read(bytes, isPipe: true) }
    }

    @Test func pipesHaveALimit() throws {
        #expect(try Self.read([0x61, 0x62], isPipe: true, limit: 2) == ["ab"])
        #expect(throws: TextProblem(reason: "it has more than 1 bytes")) {
            try Self.read([0x61, 0x62], isPipe: true, limit: 1)
        }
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

    /// Windows-1252, UTF-16 without a mark, UTF-16 that is cut short, and bytes that are no text.
    @Test(
        arguments: [
            [0x63, 0xE9], [0x61, 0, 0x0A, 0], [0, 0x61], [0xFF, 0xFE, 0x61],
            [0xFF, 0xFE, 0x61, 0, 0, 0xD8], [0, 0, 0, 0xFE],
        ] as [[UInt8]], [false, true])
    func whatCannotBeReadIsRefused(_ bytes: [UInt8], _ isPipe: Bool) {
        #expect(throws: TextProblem.notText) { try Self.read(bytes, isPipe: isPipe) }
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
