import FoundationEssentials
import Testing

@testable import Placement

struct SessionKeysTests {
    private func match(_ key: String) -> String? {
        Array(key.utf8).withUnsafeBytes(SessionKeys.match).map {
            "\($0.framework) \(String(decoding: $0.prefix, as: UTF8.self))"
        }
    }

    private func id(_ length: Int) -> String {
        String(repeating: "a1", count: length / 2) + (length % 2 == 0 ? "" : "b")
    }

    @Test(arguments: [
        ("shop:1:django.contrib.sessions.cache", 32, "Django"), ("memc.sess.key.", 26, "PHP"),
        ("shop:_session_id:2::", 64, "Rails"), ("shop:2::", 64, "Rack"), ("session:", 43, "Flask"),
        ("sf2s", 26, "Symfony"), ("wiki:MWSession:", 32, "MediaWiki"),
    ])
    func findsThePrefix(prefix: String, length: Int, framework: String) {
        #expect(match(prefix + id(length)) == "\(framework) \(prefix)")
        #expect(
            match(prefix + id(length - 1)) == nil && match(prefix + id(length - 1) + "+") == nil)
        #expect(prefix.utf8.count + length >= SessionKeys.shortestKey)
    }

    @Test(arguments: [
        (":1:django.contrib.sessions.cached_db", 32), ("memc.sess.key.lock.", 26),
        ("search:session:", 43), ("page:", 32), ("", 0),
    ])
    func otherKeysDoNotMatch(prefix: String, length: Int) {
        #expect(match(prefix + id(length)) == nil)
    }

    @Test func aDigestIsASessionOnlyIfItsFirstValueIsAnEmptyHash() {
        func prefix(_ key: String, _ value: [UInt8]) -> [UInt8]? {
            Array(key.utf8).withUnsafeBytes { key in
                value.withUnsafeBytes { SessionKeys.match(added: key, value: $0)?.prefix }
            }
        }
        #expect(prefix("blog:" + id(64), [4, 8, 123, 0]) == Array("blog:".utf8))
        #expect(prefix("blog:" + id(64), [4, 8, 91, 0]) == nil && match("blog:" + id(64)) == nil)
        #expect(prefix("blog:" + id(40), [4, 8, 123, 0]) == nil)
    }

    @Test func theDefaultsLeaveHalfOfTheListFree() {
        #expect(SessionKeys.defaultPrefixes.count <= BackupList.limit / 2)
    }

    @Test func theManualListsEachFrameworksMarker() throws {
        let root = #filePath.split(separator: "/").dropLast(4).joined(separator: "/")
        let page = try String(
            contentsOf: URL(filePath: "/\(root)/docs/operating/backups.md"), encoding: .utf8)
        let rows = page.split(separator: "\n").map { $0.split(separator: "|") }
        for keys in SessionKeys.all {
            let row = try #require(
                rows.first { $0.count > 1 && $0[0].hasPrefix(" \(keys.framework)") })
            #expect(row[1].split(separator: "`").contains(keys.marker[...]))
        }
    }
}
