import Glibc
import Testing
import TextFiles
import ToolClient

@testable import LoadGenerator

@Suite struct TraceFileTests {
    private func trace(_ text: String) throws(TextProblem) -> TraceFile {
        try TraceFile(TextFile(Array(text.utf8)))
    }

    @Test func readsOperations() throws {
        let trace = try trace("op,key,size\nget,a,\r\nSET,bcd,120\n\nget,e\nset,f,0\n")
        #expect(trace.operations.map(\.kind) == [.get, .set, .get, .set])
        #expect(trace.operations.map(\.valueBytes) == [0, 120, 0, 0])
        let keys = trace.operations.map { String(decoding: trace.key(of: $0), as: UTF8.self) }
        #expect(keys == ["a", "bcd", "e", "f"])
        #expect(trace.largestValue == 120)
    }

    /// Returns each operation as `kind key size ttl`.
    private func rows(_ trace: TraceFile) -> [String] {
        trace.operations.map {
            let key = String(decoding: trace.key(of: $0), as: UTF8.self)
            return "\($0.kind.name) \(key) \($0.valueBytes) \($0.ttlSeconds)"
        }
    }

    @Test(arguments: [
        "", "timestamp,anonymized key,key size,value size,client id,operation,TTL\n",
        "Cluster 52\n\n# a sample\n",
    ])
    func readsTwittersFormat(_ start: String) throws {
        let text = """
            0,n:a,3,0,7,get,0
            0,n:a,3,20,7,add,60
            1,n:a,3,0,8,gets,0
            1,n:a,3,2,8,append,0
            2,n:a,3,0,7,delete,0
            2,n:b,9,30,7,cas,8000000
            3,n:c,3,40,7,get,0
            """
        #expect(
            rows(try trace(start + text)) == [
                "get n:a 20 60", "set n:a 20 60", "get n:a 20 60", "set n:a 20 60",
                "delete n:a 0 -1", "set n:b 30 2592000", "get n:c 40 -1",
            ])
    }

    @Test(arguments: ["1200", "1200.0", "1.200E+03", "1.2e+3", "\" 1200\""])
    func sizesMayBeWrittenBySpreadsheets(_ size: String) throws {
        #expect(rows(try trace("set,a,\(size)\n")) == ["set a 1200 -1"])
    }

    @Test func twittersKeysMayContainCommas() throws {
        #expect(rows(try trace("0,a,b,,c,6,5,1,set,0\n")) == ["set a,b,,c 5 0"])
    }

    @Test(arguments: [
        ("key,op,size,op_count,key_size,ttl", "1,SET,8,1,3,9|1,GET,0,2,3,0|10,DELETE,0,1,3,0"),
        (
            "op_time,key,key_size,op,op_count,size,cache_hits,ttl",
            "5,1,3,SET,1,8,0,9|5,1,3,GET,2,8,2,0|5,7,3,GET,0,8,2,0|6,10,3,DELETE,1,0,0,0"
        ),
        (
            "op_time,key,key_size,op,op_count,size,cache_hits,ttl,usecase,sub_usecase",
            "5,1,3,SET_LEASE,1,8,0,9,4,4|5,1,3,GET_LEASE,2,8,2,0,4,4|6,10,3,DELETE,1,0,0,0,4,4"
        ),
    ])
    func readsMetasFormats(_ header: String, _ lines: String) throws {
        let text = lines.split(separator: "|").joined(separator: "\n") + "\n"
        let expected = ["set 1~~ 8 9", "get 1~~ 8 9", "get 1~~ 8 9", "delete 10~ 0 -1"]
        #expect(rows(try trace(text)) == expected)
        let whole = header + "\n" + text
        #expect(rows(try trace(whole + whole)) == expected + expected)
    }

    @Test func metasFirstFormatHasNoTTL() throws {
        let text = "key,op,size,op_count,key_size\n77,SET,5,1,1\n8,GET,5,1,999\n"
        let long = "8" + String(repeating: "~", count: 249)
        #expect(rows(try trace(text)) == ["set 77 5 -1", "get \(long) 5 -1"])
    }

    @Test(arguments: [
        "a\nget\na", "\u{FEFF}a\r\n\r\n get \r\na\r\n", "Key\n\"a\"\n\"get\"\n\"a\"\n",
        "keys;;\na;;\nget;;\n;;\na;;\n", "# my keys\na\nget\na\n", "time,key\n1,a\n2,get\n3,a\n",
    ])
    func readsAListOfKeys(_ text: String) throws {
        let trace = try trace(text)
        #expect(rows(trace) == ["get a 0 -1", "get get 0 -1", "get a 0 -1"])
        #expect(trace.distinctKeys == 2)
    }

    @Test func keysInALongListMayContainSeparators() throws {
        let start = String(repeating: "a\n", count: TraceReader.titleLimit)
        let all = rows(try trace(start + "b,c\n\"d;e\"\n"))
        #expect(all.count == 12 && all.suffix(2) == ["get b,c 0 -1", "get d;e 0 -1"])
    }

    /// Reads a file that starts with `bytes`, and is extended with zeros to `size`.
    private func read(_ bytes: [UInt8], size: Int? = nil, first: UInt64? = nil) throws -> TraceFile
    {
        let path = "/tmp/kiln-trace-\(getpid())-\(UInt64.random(in: 0...UInt64.max))"
        let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL, 0o600)
        defer { (_, _) = (close(descriptor), unlink(path)) }
        try #require(write(descriptor, bytes, bytes.count) == bytes.count)
        try #require(ftruncate(descriptor, size ?? bytes.count) == 0)
        return try TraceFile(reading: path, first: first)
    }

    private func refusal(_ bytes: [UInt8], size: Int? = nil) -> String {
        let error = #expect(throws: LoadError.self) { try read(bytes, size: size) }
        return error?.description ?? ""
    }

    @Test func onlyTheBeginningOfALargeFileIsRead() throws {
        let (bytes, size) = (Array("a,GET,5,9,1\n".utf8), TraceFile.fileLimitBytes + 1)
        #expect(try read(bytes, size: size, first: 4).operationCount == 4)
        #expect(refusal(bytes, size: size).contains("--requests N"))
    }

    @Test func filesThatAreNoTextAreRefused() {
        #expect(refusal([0x28, 0xB5, 0x2F, 0xFD, 0]).contains("if it is compressed"))
        let endless = refusal(Array("get,a\nget".utf8), size: 3 * TextFile.streamedLineBytes)
        #expect(endless.hasSuffix("line 2: it is longer than 262144 bytes"))
    }

    /// The end of the first block falls before, between and after a CR and its LF.
    @Test(arguments: 0..<3)
    func linesAreCountedAcrossBlocks(_ shift: Int) {
        let comment = "# " + String(repeating: "x", count: TextFile.streamedLineBytes - 2 - shift)
        let text = comment + "\r\nget,a\r\nset,b\r\n"
        #expect(refusal(Array(text.utf8)).contains("line 3: the size must be"))
    }

    @Test func anOperationWaitsForTheEarlierOneOnItsKey() throws {
        var replay = OrderedReplay(try trace("a\nb\na\nc\n"), thread: 0, of: 1)
        let sent = [replay.take(), replay.take()]
        #expect(sent == [0, 1] && !replay.isReady)
        replay.finish(1, at: 5)
        #expect(!replay.isReady && replay.readyAt == 0)
        replay.finish(0, at: 6)
        #expect(replay.readyAt == 6)
        let rest = [replay.take(), replay.take()]
        #expect(rest == [2, 3])
    }

    @Test func eachKeyIsReplayedByOneThread() throws {
        let trace = try trace("a\nb\na\na\n")
        let replays = (0..<3).map { OrderedReplay(trace, thread: $0, of: 3) }
        #expect(replays.map { $0.share(of: 4) } == [3, 1, 0])
        #expect(replays.map { $0.share(of: 10) } == [7, 3, 0])
        #expect(replays.map(\.isReady) == [true, true, false])
    }

    @Test(arguments: [
        ("get,a\nget\n", 2, "expected op,key,size, found 1 fields"),
        ("get,a,1,2\n", 1, "found 4 fields"),
        ("a,100\nb,200\n", 1, "add a header line"),
        ("key,action\na,set\n", 1, "add a header line"),
        ("key,size,op_count,key_size\n1,5,1,1\n", 1, "add a header line"),
        ("set,a,1.200\n", 1, "in digits only; found \"1.200\""),
        ("a\nb c\n", 2, "a key must be 1 to 250 bytes"),
        (String(repeating: "a,,\n", count: 10) + "b,5,\n", 11, "expected one key, found 2 fields"),
        ("0,a,1,5,1,get,0\n1,a,1,5\n", 2, "client id,operation,TTL, found 4 fields"),
        ("0,a,1,5,1,set,-1\n", 1, "the TTL must be 0 through"),
        ("a,GET,5,many,1\n", 1, "op_count must be 0 through 4294967295, in digits only; found"),
        ("a,GET,5,1,1\na,GET,5,20000000,1\n", 2, "more than 20000000 operations"),
        ("get,,1\n", 1, "a key must be 1 to 250 bytes"),
        ("get,a b,\n", 1, "a key must be 1 to 250 bytes"),
        ("get,a\u{1},\n", 1, "a key must be 1 to 250 bytes"),
        ("set,a,\n", 1, "the size must be 0 through"),
        ("set,a,-1\n", 1, "the size must be 0 through"),
        ("set,a,134217729\n", 1, "the size must be 0 through"),
        ("set,a,1e3\n", 1, "the size must be 0 through"),
        ("set,a,1.5\n", 1, "the size must be 0 through"),
        ("get,a\nset,\"a,1\n", 2, "a quotation mark is not closed"),
        ("set,\"a\"b,1\n", 1, "unexpected text after a closing quotation mark"),
        ("", 0, "no operations"), ("op,key,size\n", 0, "no operations"),
        ("op,key\nfly,a\n", 0, "no operations; skipped 1 row that"),
    ])
    func namesTheLineThatIsWrong(_ text: String, _ line: Int, _ reason: String) {
        let problem = #expect(throws: TextProblem.self) { try trace(text) }
        #expect(problem?.line == line)
        #expect(problem?.reason.contains(reason) == true, "\(String(describing: problem))")
    }

    @Test func unknownOperationsAreSkippedAndCounted() throws {
        let mixed = try trace("touch,a,\nget,a\nfly,not a key,x\nset,b,5\n")
        #expect(rows(mixed) == ["get a 0 -1", "set b 5 -1"])
        #expect(mixed.skippedWarning?.hasPrefix("skipped 2 rows") == true)
        #expect(mixed.skippedWarning?.hasSuffix("line 1") == true)
        #expect(try trace("get,a\n").skippedWarning == nil)
    }

    @Test func aWatchLogIsReadWithoutTheLookupsOfWrites() throws {
        let events = [
            "item_get key=a%2Cb status=not_found clsid=0 cfd=7 size=0",
            "item_get key=a%2Cb status=not_found clsid=0 cfd=7 size=0",
            "item_store key=a%2Cb status=stored cmd=set ttl=60 clsid=1 cfd=7 size=5",
            "item_get key=c status=found clsid=1 cfd=7 size=9",
            "item_store key=c status=stored cmd=set ttl=0 clsid=1 cfd=8",
            "item_get key=c status=found clsid=1 cfd=7 size=9",
            "item_store key=c status=not_stored cmd=add ttl=0 clsid=1 cfd=7 size=1",
            "item_get key=c status=found clsid=1 cfd=7 size=9", "deleted key=c cmd=delete clsid=1",
            "eviction key=e fetch=no ttl=-1 la=5 clsid=1", "item_get key=a%20b clsid=1",
            "item_get key=a%zz clsid=1", "item_get key=cut",
        ]
        let lines = events.map { "ts=1.5 gid=1 type=\($0)\n" }.joined()
        let log = try trace("OK\r\nskipped=4\n" + lines)
        #expect(
            rows(log) == [
                "get a,b 5 60", "set a,b 5 60", "get c 9 0", "set c 0 0", "delete c 0 -1",
            ])
        #expect(log.skippedWarning?.hasPrefix("skipped 6 rows") == true)
    }

    @Test func aKeyOf250BytesIsAllowed() throws {
        let key = String(repeating: "k", count: 250)
        #expect(try trace("get,\(key)\n").operations.first?.keyCount == 250)
        #expect(throws: TextProblem.self) { try trace("get,\(key)k\n") }
    }

    @Test(arguments: ["/nonexistent/trace.csv", "/"])
    func anUnreadableFileIsNamed(_ path: String) {
        let error = #expect(throws: LoadError.self) { try TraceFile(reading: path) }
        #expect("\(error.map { "\($0)" } ?? "")".hasPrefix("cannot read the trace \(path): "))
        #expect(error?.exitCode == 64)
    }

    @Test func threadsDealTheOperationsOut() throws {
        var settings = LoadSettings(servers: [])
        settings.threads = 2
        settings.keys = .trace(try trace("get,a\nset,b,5\nget,c\n"))
        var sources = (0..<2).map { RequestSource(settings: settings, thread: $0) }
        #expect((0..<3).map { _ in sources[0].next().key } == [0, 2, 1])
        #expect((0..<3).map { _ in sources[1].next().key } == [1, 0, 2])
        #expect(sources[1].next() == RequestSource.Draw(isWrite: true, key: 1, valueBytes: 5))
    }
}
