import Testing
import ToolClient

@testable import Migration

@Suite struct LineTests {
    private func parse<Line>(_ text: String, _ read: (Bytes, inout [UInt8]) -> Line?)
        -> (line: Line?, key: [UInt8])
    {
        var key: [UInt8] = []
        return (Array(text.utf8).withUnsafeBytes { read($0, &key) }, key)
    }

    @Test(arguments: ["", " flags=7 "]) func aDumpLineOfEitherVersionIsRead(end: String) {
        let (line, key) = parse(
            "key=a%20%fF exp=-1 la=5 cas=18446744073709551615 fetch=no cls=1 size=64" + end,
            DumpLine.init)
        #expect(key == [97, 32, 255])
        #expect(line?.expiry == -1)
        #expect(line?.lastAccess == 5)
        #expect(line?.cas == UInt64.max)
        #expect(line?.size == 64)
    }

    @Test(arguments: [
        "END", "key= exp=1 la=1 cas=1 size=1", "key=a%2 exp=1 la=1 cas=1 size=1",
        "key=a%zz exp=1 la=1 cas=1 size=1", "key=a exp=1 la=1 size=1",
        "key=\(String(repeating: "k", count: 251)) exp=1 la=1 cas=1 size=1",
    ])
    func aMalformedDumpLineIsRefused(text: String) {
        #expect(parse(text, DumpLine.init).line == nil)
    }

    private static let events: [(String, LogLine.Kind)] = [
        ("item_store key=k status=stored cmd=set", .stored),
        ("item_store key=k status=stored cmd=append", .extended),
        ("item_store key=k status=too_large cmd=set", .failed),
        ("item_store key=k status=not_stored cmd=replace", .failed),
        ("item_store key=k status=not_stored cmd=add", .other),
        ("item_store key=k status=exists cmd=cas", .other),
        ("deleted key=k cmd=md", .deleted), ("item_get key=k status=expired", .miss),
        ("item_get key=k status=found", .other), ("conn_new rip=::1", .other),
    ]

    @Test(arguments: events)
    func aLogLineIsClassified(text: String, kind: LogLine.Kind) {
        let (line, key) = parse("ts=10.250 gid=1 type=\(text) clsid=1 size=3", LogLine.init)
        let time: Double = 10 + 0.00025
        #expect(line?.kind == kind)
        #expect(line?.time == time)
        if kind != .other { #expect(key == [107]) }
    }

    @Test func aGapAndAMissingKeyAreNoticed() {
        #expect(parse("skipped=12", LogLine.init).line?.kind == .gap)
        #expect(parse("ts=1.1 type=deleted cmd=md", LogLine.init).line == nil)
    }

    @Test func onlyTheConnectionsOfClientsAreListed() {
        var reply = Statistics()
        let rows: [(String, String, String)] = [
            ("tcp:10.0.0.1:1", "tcp:10.0.0.9:11211", "conn_parse_cmd"),
            ("tcp:10.0.0.2:2", "tcp:10.0.0.9:11211", "conn_parse_cmd"),
            ("tcp:10.0.0.2:3", "tcp:10.0.0.9:11211", "conn_watch"),
            ("tcp:10.0.0.8:4", "tcp:10.0.0.9:21211", "conn_nread"),
            ("tcp6:[::1]:5", "tcp6:[::1]:11211", "conn_waiting"),
            ("unix:/run/a:b", "unix:/run/a:b", "conn_waiting"),
        ]
        for (index, (address, listener, state)) in rows.enumerated() {
            reply.values["\(index):addr"] = address
            reply.values["\(index):listen_addr"] = listener
            reply.values["\(index):state"] = state
        }
        reply.values["9:addr"] = "tcp:10.0.0.9:11211"
        let hosts = Client.connections(in: reply, ownPort: 2, peerPort: "21211").map(\.host)
        #expect(hosts.sorted() == ["10.0.0.1", "[::1]", "unix socket"])
    }
}
