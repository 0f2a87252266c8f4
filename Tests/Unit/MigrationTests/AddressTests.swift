import Console
import Testing
import ToolClient

@testable import Migration

@Suite struct AddressTests {
    private static let lists: [(String, String)] = [
        ("a,b:1 c:2;d", "a:11211 b:1 c:2 d:11211"), ("a:1:5,[::1]:2:1", "a:1 [::1]:2"),
        ("::1, fe80::1%eth0", "[::1]:11211 [fe80::1%eth0]:11211"),
        ("memcached://a:1/,MEMCACHE://b", "a:1 b:11211"), ("inet:a:1,inet6:[::1]:2", "a:1 [::1]:2"),
        ("tcp://a:1?persistent=1&weight=2, tcp://b:2", "a:1 b:2"),
        ("['a:1', \"b:2\"]", "a:1 b:2"), ("[ '[::1]:1', ]", "[::1]:1"), ("'a:1,b:2'", "a:1 b:2"),
        ("- a:1:1 first\n- b:2:1 second", "a:1 b:2"), ("a:1:1,b", "a:1 b:11211"),
        ("[['a', 1]]", "a:1"), ("[ ['a', 1, 50],\n ['::1', '2'], ]", "a:1 [::1]:2"),
        ("array(array('/run/a', 0), array(\"b\", 2))", "/run/a b:2"),
        ("[('a:1', 5), ('[::1]', 2)]", "a:1 [::1]:2"), ("- a:1:1 7", "a:1"),
        ("--SERVER=a:1/?2 --SERVER=b", "a:1 b:11211"),
        (
            "/run/a@b,unix:/run/c,unix:///run/d:0,memcached:///run/e",
            "/run/a@b /run/c /run/d /run/e"
        ),
    ]

    @Test(arguments: lists) func aListIsReadAsClientsWriteIt(text: String, servers: String) throws {
        #expect(try ServerList(text).addresses.map { "\($0)" }.joined(separator: " ") == servers)
    }

    @Test(arguments: [
        "redis://a:1", "a:1:x", "a:1:2:3", "a:0", "a=1", "[a:1,b:2]", "memcached:?host[a]&host[b]",
        "memcached://a?host[b]", "memcached://bob:secret@a", "bob:se,cret@a",
        "127.0.0.1 11211", "a,11211", "[['a', 70000]]",
    ])
    func anythingElseIsRefusedWithoutShowingAPassword(text: String) {
        let problem = #expect(throws: ServerList.Problem.self) { try ServerList(text) }
        let message = problem?.description ?? ""
        #expect(message.contains(text.contains("@") ? "--from-user" : "HOST:PORT,HOST:PORT"))
        #expect(!message.contains("bob"))
    }

    @Test func aPortAloneIsNoServerOfOtherCommandsEither() {
        #expect(throws: ConsoleError.malformedServer("11211")) { try ServerTarget("11211") }
    }

    @Test func serversWithOneProcessIDDifferInTheirCounters() {
        func reply(_ connections: Int, _ bytes: Int, pid: Int = 1) -> Statistics {
            Statistics(values: [
                "pid": "\(pid)", "total_connections": "\(connections)", "bytes_read": "\(bytes)",
            ])
        }
        let before = reply(5, 100)
        #expect(reply(6, 107).isOfProcess(between: before, and: reply(6, 114)))
        #expect(!reply(6, 107, pid: 2).isOfProcess(between: before, and: reply(6, 114)))
        #expect(!reply(6, 107).isOfProcess(between: before, and: reply(5, 107)))
        #expect(!reply(5, 107).isOfProcess(between: before, and: reply(5, 107)))
        #expect(!reply(6, 900).isOfProcess(between: before, and: reply(9, 500)))
        // `stats reset` has come between.
        #expect(reply(6, 107).isOfProcess(between: before, and: reply(0, 7)))
    }
}
