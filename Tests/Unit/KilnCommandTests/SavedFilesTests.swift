import ArgumentParser
import Glibc
import TLS
import TextFiles
import Testing

@testable import CacheNode
@testable import NodeTransport
@testable import LoadGenerator
@testable import kiln

/// Tests every user-written file in the formats that editors, Windows and spreadsheets save.
@Suite struct SavedFilesTests {
    /// A way to save a text.
    enum Form: CaseIterable {
        case mark, utf16, utf16WithoutMark, windowsLines, oldMacLines, withoutLastEnd
        case blanksBehind, blankLines, windowsAndBlanks
        case windows1252

        func bytes(of text: String) -> [UInt8] {
            switch self {
            case .mark: Array("\u{FEFF}\(text)".utf8)
            case .utf16: Self.utf16("\u{FEFF}\(text.replacing("\n", with: "\r\n"))")
            case .utf16WithoutMark: Self.utf16(text)
            case .windowsLines: Array(text.replacing("\n", with: "\r\n").utf8)
            case .oldMacLines: Array(text.replacing("\n", with: "\r").utf8)
            case .withoutLastEnd: Array(text.dropLast().utf8)
            case .blanksBehind: Array(text.replacing("\n", with: " \t\n").utf8)
            case .blankLines: Array("\n\(text.replacing("\n", with: "\n\n"))".utf8)
            case .windowsAndBlanks: Array("\u{FEFF}\(text.replacing("\n", with: " \r\n"))\r\n".utf8)
            case .windows1252: text.unicodeScalars.map { UInt8($0.value) }
            }
        }

        private static func utf16(_ text: String) -> [UInt8] {
            text.utf16.flatMap { [UInt8(truncatingIfNeeded: $0), UInt8($0 >> 8)] }
        }
    }

    /// A file, and what is read from it.
    struct Sample: CustomTestStringConvertible {
        let testDescription: String
        let text: String
        /// True if the file is read as bytes, which may be in any encoding without zero bytes.
        var isBytes = false
        /// Parses a file and describes everything that was read.
        let read: @Sendable (String) throws -> String
    }

    private static let certificate = (try? CertificateAuthority().certificateText()) ?? ""

    static let samples = [
        Sample(
            testDescription: "settings",
            text: "# Rack é\nmemory-limit = 96\nzone = \"é 1\" # left\nlisten = ::1 127.0.0.1\n"
        ) { path in
            let file = ConfigurationFile(path: path)
            if let problem = file.problems.first { throw problem }
            return file.entries.map { "\($0.name)=\($0.value)" }.joined(separator: "|")
        },
        Sample(testDescription: "memcached.conf", text: "# Rack é\n-m 96\n-l 127.0.0.1\n") { path in
            let problem = try #require(ConfigurationFile(path: path).problems.first)
            guard problem.text.contains("memory-limit = 96") else { throw problem }
            return problem.text
        },
        Sample(
            testDescription: "a description", text: "node = a\naccount = shop prefix=café:\n"
        ) { path in
            let file = ConfigurationFile(
                path: path, lines: try ClusterDescription(path: path).lines)
            return file.entries.map { "\($0.name)=\($0.value)" }.joined(separator: "|")
        },
        Sample(testDescription: "a PEM file", text: "friendlyName: é\n" + certificate) { path in
            "\(try TLSContext(TLSSettings(authorities: path), isServer: false).isServer)"
        },
        Sample(
            testDescription: "users", text: "ann:secret\n# others\nbob:se:cret\nzoé:café\n"
        ) { path in
            let accounts = try Accounts(file: path)
            let logins = [
                ("ann", "secret"), ("bob", "se:cret"), ("zoé", "café"), ("ann", "se:cret"),
                ("bob", "se:cret\r"), ("bob", "se"),
            ]
            return logins.map { name, password in
                if case .admitted = accounts.checkQuickly(Array(name.utf8), Array(password.utf8)) {
                    "in"
                } else {
                    "out"
                }
            }.joined(separator: " ")
        },
        Sample(
            testDescription: "keys",
            text:
                "# é\n" + String(repeating: "07", count: 32) + "\n"
                + String(repeating: "A", count: 43) + "=\n"
        ) { path in
            try ClusterKey.all(file: path).map { "\($0.code(of: [1]))" }.joined()
        },
        Sample(testDescription: "range splits", text: "user:5\nuser:3\nuser:é\n") { path in
            let command = try ServeCommand.parse(["--placement=range", "--range-splits=\(path)"])
            return "\(try command.nodeConfiguration(cores: 1))"
        },
        Sample(
            testDescription: "a trace", text: "op,key,size\nset,a,10\nget,é\nset,b;c,7\n",
            isBytes: true
        ) { path in "\(try TraceFile(reading: path))" },
        Sample(testDescription: "a password", text: "pässword\nnot this\n") { path in
            "\(try Password.read(path))"
        },
        Sample(testDescription: "a near node's password", text: "pässword\n") { path in
            var settings = GuestSettings(servers: [])
            (settings.account, settings.passwordFile) = ("shop", path)
            return "\(try GuestCredentials(settings).login ?? [])"
        },
    ]

    private func read(_ sample: Sample, _ bytes: [UInt8]) throws -> String {
        let path = "/tmp/kiln-saved-\(getpid())-\(UInt64.random(in: 0...UInt64.max))"
        defer { unlink(path) }
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
        defer { close(descriptor) }
        try #require(write(descriptor, bytes, bytes.count) == bytes.count)
        do { return try sample.read(path) } catch {
            let text = "\(error)"
            #expect(text.contains(path), "it names no file: \(text)")
            return "refused: \(text.replacing(path, with: "FILE"))"
        }
    }

    @Test("each form gives what the clean file does, or says why it is refused", arguments: samples)
    func formsAreUnderstood(_ sample: Sample) throws {
        let clean = try read(sample, Array(sample.text.utf8))
        #expect(!clean.hasPrefix("refused"), "\(clean)")
        let isPassword = sample.testDescription.hasSuffix("password")
        for form in Form.allCases {
            let result = try read(sample, form.bytes(of: sample.text))
            switch form {
            case .windows1252 where sample.isBytes:
                #expect(result.contains("line 3: the key is not UTF-8"))
            case .utf16 where sample.isBytes, .utf16WithoutMark, .windows1252:
                #expect(result.hasPrefix("refused") && result.contains("save it as UTF-8"))
            // The spaces may be part of the password, so they are kept, with a warning.
            case .blanksBehind where isPassword, .windowsAndBlanks where isPassword:
                #expect(!result.hasPrefix("refused") && result != clean)
            default: #expect(result == clean, "\(form)")
            }
        }
    }

    @Test func joinedFilesMayEachHaveAByteOrderMark() throws {
        let text = Array("\u{FEFF}ann:a\n\u{FEFF}bob:b\n".utf8)
        let list = try AccountList(TextFile(text), key: [UInt8](repeating: 1, count: 32))
        #expect(list.accounts.map(\.name) == [Array("ann".utf8), Array("bob".utf8)])
        let settings = try TextFile(Array("a = 1\n\u{FEFF}b = 2\n".utf8))
        #expect(ConfigurationFile(path: "", text: settings).entries.map(\.name) == ["a", "b"])
    }

    @Test(
        "a spreadsheet's table is the same trace",
        arguments: [
            "OP;Key;Size\nSET;a;10\nget;b;\n",
            "\"op\",\"key\",\"size\"\n\"set\",\"a\",\"10\"\n\"get\",\"b\",\"\"\n",
            "key\tsize\top\na\t10\tset\nb\t\tget\n",
            "time,op,key,size,,\n1,set,a,10.0,,\n2,get,b,,,\n,,,,,\n",
            "sep=;\nop;key;size\nset;a;10\nget;b;\n", "set , a , 10\nget , b\n",
        ])
    func tablesOfSpreadsheets(_ text: String) throws {
        let clean = try TraceFile(TextFile(Array("op,key,size\nset,a,10\nget,b,\n".utf8)))
        #expect(try TraceFile(TextFile(Array(text.utf8))) == clean)
    }

    @Test(
        "quotation marks around a password may be left out",
        arguments: [
            "\"a b\"", "'a b'", " a b", "a b",
        ])
    func passwordsInQuotationMarks(_ written: String) throws {
        let key = [UInt8](repeating: 1, count: 32)
        let list = try AccountList(TextFile(Array("bob:\(written)\n".utf8)), key: key)
        for password in [written, "a b"] {
            #expect(list.quickMatch(Array("bob".utf8), Array(password.utf8)) != nil)
        }
        #expect(list.quickMatch(Array("bob".utf8), Array("a".utf8)) == nil)
    }

    @Test(
        "quotation marks around a user's name, or its line, may be left out",
        arguments: ["\"bob\":secret", "\"bob:secret\"", "bob:secret", "\"bob\":\"secret\""])
    func usersInQuotationMarks(_ line: String) throws {
        let key = [UInt8](repeating: 1, count: 32)
        let list = try AccountList(TextFile(Array("\(line)\n".utf8)), key: key)
        #expect(list.quickMatch(Array("bob".utf8), Array("secret".utf8)) != nil)
        #expect(list.quickMatch(Array("bob".utf8), Array("other".utf8)) == nil)
    }

    @Test(
        "quotation marks never leave an empty name or password",
        arguments: [("\"\":secret", "", "secret"), ("\"bob:\"", "bob", "")])
    func emptyQuotedFields(_ line: String, _ name: String, _ password: String) throws {
        let key = [UInt8](repeating: 1, count: 32)
        let list = try AccountList(TextFile(Array("\(line)\n".utf8)), key: key)
        #expect(list.quickMatch(Array(name.utf8), Array(password.utf8)) == nil)
    }

    @Test(
        "a trace is known by its first column, too",
        arguments: ["op,k,bytes\nset,a,10\nget,b\n", "op,key,bytes\nset,a,10\nget,b\n"])
    func otherNamesOfColumns(_ text: String) throws {
        let clean = try TraceFile(TextFile(Array("op,key,size\nset,a,10\nget,b\n".utf8)))
        #expect(try TraceFile(TextFile(Array(text.utf8))) == clean)
    }

    @Test(
        "a line that would be misread is refused",
        arguments: [
            ("# me\nbob;secret\n", "line 2: expected user:password")
        ])
    func otherLinesOfUsers(_ text: String, _ reason: String) {
        let problem = #expect(throws: TextProblem.self) {
            try AccountList(TextFile(Array(text.utf8)), key: [])
        }
        #expect("\(problem.map { "\($0)" } ?? "")".hasPrefix(reason))
    }
}
