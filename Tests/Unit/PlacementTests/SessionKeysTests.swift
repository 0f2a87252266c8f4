import FoundationEssentials
import Placement
import Testing

struct SessionKeysTests {
    private func match(_ key: String) -> String? {
        Array(key.utf8).withUnsafeBytes(SessionKeys.match).map {
            "\($0.framework) \(String(decoding: $0.prefix, as: UTF8.self))"
        }
    }

    @Test(arguments: [
        ("shop:1:django.contrib.sessions.cachedb1", "Django shop:1:django.contrib.sessions.cache"),
        (":1:django.contrib.sessions.cached_db1", nil),
        ("memc.sess.key.lock.a1", "PHP memc.sess.key."),
        ("wiki:MWSession:a1", "MediaWiki wiki:MWSession:"),
        ("memc.sess.key", nil), ("page:1", nil), ("", nil),
    ])
    func findsThePrefix(key: String, expected: String?) { #expect(match(key) == expected) }

    @Test func theDefaultsAreRecognisedAndLeaveHalfOfTheListFree() {
        #expect(SessionKeys.defaultPrefixes.count <= BackupList.limit / 2)
        for keys in SessionKeys.all {
            for prefix in keys.defaults {
                #expect(match(prefix + "a1") == "\(keys.framework) \(prefix)")
            }
        }
    }

    @Test func theManualBeginsWithARecipeForEachFramework() throws {
        let root = #filePath.split(separator: "/").dropLast(4).joined(separator: "/")
        let page = try String(
            contentsOf: URL(filePath: "/\(root)/docs/operating/backups.md"), encoding: .utf8)
        let rows = page.split(separator: "\n").filter { $0.hasPrefix("| ") }.dropFirst()
        try #require(rows.count >= SessionKeys.all.count)
        for (keys, row) in zip(SessionKeys.all, rows) {
            let cells = row.split(separator: "|")
            let prefix = try #require(cells[1].split(separator: "'").dropFirst().first).dropLast()
            #expect(cells[0].hasPrefix(" \(keys.framework)"))
            #expect(match(prefix + "a1") == "\(keys.framework) \(prefix)")
        }
    }
}
