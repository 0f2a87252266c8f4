import Primitives
import ToolClient
import Testing

@testable import Console

@Suite struct ClusterReportTests {
    private static let server = ServerTarget.network(host: "a", port: 1)

    private static func report(_ kind: ClusterReport.Kind, _ json: String) throws -> ClusterReport {
        try ClusterReport(kind, Array(json.utf8), server: server)
    }

    private static let events = """
        {"schema_version":1,"events":[\
        {"time_unix_s":1797908709,"kind":"member","text":"n1 is dead"},\
        {"time_unix_s":1797908710,"kind":"leader","text":"n0 leads"},\
        {"time_unix_s":1797908711,"kind":"move","text":"n2 gets keys"},\
        {"time_unix_s":1797908712,"kind":"hot-key","text":"promote","hot_key":{}}]}
        """

    @Test func eventsHaveDates() throws {
        let table = try Self.report(.events(EventFilter()), Self.events).table(styled: false)
        #expect(table.contains("2026-12-22 03:05:09  n1 is dead\n"))
        #expect(table.split(separator: "\n").count == 5)
    }

    @Test func eventsAreChosenByKindAndTime() throws {
        func texts(_ filter: EventFilter) throws -> [String] {
            let report = try Self.report(.events(filter), Self.events)
            return try EventsAnswer(json: Array(report.json.description.utf8)).events.map(\.text)
        }
        #expect(try texts(EventFilter(kinds: ["member"])) == ["n1 is dead"])
        let two = EventFilter(kinds: ["hot-key", "leader"])
        #expect(try texts(two) == ["n0 leads", "promote"])
        #expect(try texts(EventFilter(since: 1_797_908_711)) == ["n2 gets keys", "promote"])
        #expect(try texts(EventFilter(until: 1_797_908_709)) == ["n1 is dead"])
        #expect(try texts(EventFilter(kinds: ["lock"], since: 5, until: 4)).isEmpty)
    }

    private static func members(_ more: String, _ end: String = "") -> String {
        """
        {"schema_version":1,"cluster":"c","epoch":3,"leader":null,"members":[{"name":"n1",\
        "state":"alive","in_ring":false,"client":"a:1","peer":"a:2","zone":"","weight":1,\
        "voter":true\(more)}]\(end)}
        """
    }

    @Test(arguments: [
        ("", "1  yes    -\n"),
        (#","version":"1.2.3""#, "1  yes    1.2.3\n"),
        (#","weight_in_force":1,"set_weight":null,"draining":false,"trial_s":0"#, "1  yes    -\n"),
        (
            #","weight_in_force":0,"set_weight":null,"draining":true,"trial_s":0"#,
            "0  yes    -        drained\n"
        ),
        (
            #","weight_in_force":1,"set_weight":null,"draining":true,"trial_s":0"#,
            "1  yes    -        being drained\n"
        ),
        (
            #","weight_in_force":3,"set_weight":3,"draining":false,"trial_s":0"#,
            "3  yes    -        weight set to 3 by `kiln weight` (originally 1)\n"
        ),
        (
            #","weight_in_force":null,"set_weight":null,"draining":false,"trial_s":12"#,
            "-        in quarantine after repeated failures: gets its keys back in 12 s\n"
        ),
    ])
    func membersExplainThemselves(_ facts: String, _ end: String) throws {
        var report = try Self.report(.members, Self.members(facts))
        report.widen()
        let table = report.table(styled: false)
        #expect(table.hasSuffix(end), "\(table)")
        #expect(!table.contains("majority"))
    }

    @Test func aPipedTableOfMembersHasNoColumnForTheVersion() throws {
        let answer = Self.members(#","version":"1.2.3","draining":false,"awaits_clients":true"#)
        let lines = try Self.report(.members, answer).table(styled: false).split(separator: "\n")
        #expect(
            lines.suffix(2) == [
                "NAME  STATE  RING  CLIENT  PEER  ZONE  WEIGHT  VOTES  NOTE",
                "n1    alive  no    a:1     a:2              1  yes    "
                    + "gets keys once clients list it",
            ])
    }

    @Test func aRuleCountsItsServersInsteadOfNamingThem() throws {
        let rule = "murmur3-rendezvous,name=a:1,name=b:1,name=c:1"
        let answer = """
            {"schema_version":1,"mode":"on","reason":"r","placement":"\(rule)",\
            "rules":[{"rule":"\(rule)","libraries":["pymemcache"]}],"lists_other_servers":false,\
            "sampled_keys":9,"routing":"unknown","warnings":[],"members":[]}
            """
        let lines = try Self.report(.clients, answer).table(styled: false).split(separator: "\n")
        #expect(lines[1] == "keys placed by   murmur3-rendezvous (3 servers)")
        #expect(lines[2] == "clients hash by  murmur3-rendezvous (like pymemcache, 3 servers)")
    }

    @Test func withoutAMajorityMembersSayWhomToStart() throws {
        let end = #","has_majority":false,"remedy":"node b is not responding; start it""#
        let table = try Self.report(.members, Self.members("", end)).table(styled: false)
        #expect(table.contains("majority  none: node b is not responding; start it\n"))
    }

    @Test func changesSayWhatTheyAre() throws {
        let done = try Self.report(.change, #"{"schema_version":1,"epoch":93,"done":"n1 is out"}"#)
        #expect(done.table(styled: false) == "done   n1 is out\nepoch  93\n")
        let former = try Self.report(.change, #"{"schema_version":1,"epoch":93}"#)
        #expect(former.table(styled: false) == "done, epoch  93\n")
    }
}
