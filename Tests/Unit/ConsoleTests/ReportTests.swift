import Primitives
import Testing

@testable import Console
@testable import ToolClient

@Suite struct ReportTests {
    private let server = ServerTarget.network(host: "::1", port: 11211)

    @Test func statisticsAsJSON() {
        let report = ServerReport(
            [Statistic(name: "b", value: "2"), Statistic(name: "a", value: "x\"")], of: "items",
            from: server)
        #expect(
            report.json.description == """
                {"schema_version":1,"server":"[::1]:11211","group":"items",\
                "stats":{"b":2,"a":"x\\""}}
                """)
    }

    @Test func statisticsAsATable() {
        let report = ServerReport(
            [
                Statistic(name: "pid", value: "1"), Statistic(name: "longer", value: "\u{1B}[2J"),
            ], of: "", from: server)
        #expect(
            report.table(styled: false) == """
                NAME    VALUE
                pid     1
                longer  \\u{1b}[2J

                """)
        #expect(report.table(styled: true).hasPrefix("\u{1B}[1mNAME    VALUE\u{1B}[0m\n"))
    }

    @Test(arguments: [
        ("0", true), ("12", true), ("-5", true), ("18446744073709551615", true),
        ("0.118444", true), ("12.000001", true),
        ("", false), ("-", false), ("007", false), ("1.6", false), ("1.6.18", false),
        ("1.25x", false), ("yes", false), (".000001", false), ("1e5", false), ("٣", false),
    ])
    func onlyNumbersAreJSONNumbers(_ text: String, _ isNumber: Bool) {
        let expected = isNumber ? JSONText.number(text) : .string(text)
        #expect(ServerReport.value(text) == expected)
    }

    @Test func fetchedItemsAsJSON() {
        let report = ServerReport(
            found: [
                ("a", FetchedItem(key: "a", flags: 7, cas: 9, value: Array("é\n".utf8))),
                ("b", FetchedItem(key: "b", flags: 0, cas: 10, value: [0xFF, 0x00])),
                ("c", nil),
            ], times: ["a": .seconds(60), "b": .unlimited], on: server)
        #expect(
            report.json.description == """
                {"schema_version":1,"server":"[::1]:11211","items":[\
                {"key":"a","found":true,"flags":7,"bytes":3,"cas":9,"encoding":"utf8",\
                "value":"é\\n","ttl_s":60,"expires":true},\
                {"key":"b","found":true,"flags":0,"bytes":2,"cas":10,"encoding":"base64",\
                "value":"/wA=","ttl_s":null,"expires":false},\
                {"key":"c","found":false,"flags":null,"bytes":null,"cas":null,"encoding":null,\
                "value":null,"ttl_s":null,"expires":null}]}
                """)
    }

    @Test func fetchedItemsAsATable() {
        let report = ServerReport(
            found: [
                ("a", FetchedItem(key: "a", flags: 70, cas: 9, value: [0xFF, 0x41, 0x0A])),
                ("missing", nil),
            ], times: ["a": .seconds(60)], on: server)
        #expect(
            report.table(styled: false) == """
                KEY      FOUND  FLAGS  BYTES  VALUE
                a        yes       70      3  \\xffA\\n
                missing  no         -      -  -

                """)
    }

    @Test func aWideTableTellsUnlimitedFromUnknownTimes() {
        let item = FetchedItem(key: "a", flags: 0, cas: 9, value: [0x41])
        let report = ServerReport(
            found: [("a", item), ("b", item), ("c", item), ("d", nil)],
            times: ["a": .seconds(60), "b": .unlimited], isWide: true, on: server)
        #expect(
            report.table(styled: false) == """
                KEY  FOUND  FLAGS  BYTES      TTL  VALUE
                a    yes        0      1      60s  A
                b    yes        0      1    never  A
                c    yes        0      1  unknown  A
                d    no         -      -        -  -

                """)
    }

    @Test func changesAsJSON() {
        let report = ServerReport(
            changes: [("a", "deleted"), ("b", "not_found")], on: server)
        #expect(
            report.json.description == """
                {"schema_version":1,"server":"[::1]:11211","items":[\
                {"key":"a","status":"deleted"},{"key":"b","status":"not_found"}]}
                """)
    }

    @Test(
        arguments: [
            (true, nil, "xterm", true), (false, nil, "xterm", false), (true, "1", "xterm", false),
            (true, "", "xterm", true), (true, nil, "dumb", false), (true, nil, nil, true),
        ] as [(Bool, String?, String?, Bool)])
    func colourNeedsATerminalThatWantsIt(
        _ isTerminal: Bool, _ noColor: String?, _ kind: String?, _ expected: Bool
    ) {
        let styled = Terminal.isStyled(isTerminal: isTerminal, noColor: noColor, kind: kind)
        #expect(styled == expected)
    }
}
