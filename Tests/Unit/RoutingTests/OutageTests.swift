import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import Routing

/// Writes to a key of member 1, which is lost.
@Suite struct OutageTests {
    private let bench: Bench
    private let client: ConnectionNumber
    /// A key that member 1 owns, and that member 2 owns without it.
    private let key: String
    private var set: String { "set \(key) 0 0 1\r\nx\r\n" }

    init() throws {
        let (bench, after) = (try Bench(), try Bench())
        try after.install(members: [0, 2])
        let keys = (0..<1_000).map { "key-\($0)" }
        key = try #require(keys.first { bench.owner(of: $0) == 1 && after.owner(of: $0) == 2 })
        (self.bench, client) = (bench, bench.connect(takesPartialReplies: true))
    }

    /// Lets time pass in short turns; the members in `awake` answer probes.
    @discardableResult
    private func pass(_ milliseconds: Int, awake: [Int] = [2]) -> [Int: [Bench.Request]] {
        var requests: [Int: [Bench.Request]] = [:]
        for _ in 0..<milliseconds / 10 {
            bench.pass(milliseconds: 10)
            for member in awake {
                for request in bench.requests(member) {
                    guard request.text.isEmpty else {
                        requests[member, default: []].append(request)
                        continue
                    }
                    reply(member, request, "")
                }
            }
        }
        return requests
    }

    private func reply(_ member: Int, _ request: Bench.Request, _ text: String, ahead: UInt64 = 0) {
        bench.receive(
            bench.link(member), .reply, request.identifier, Array(text.utf8),
            epoch: bench.table.epoch + ahead)
    }

    /// Returns the one request that a member gets next.
    private func next(_ member: Int) throws -> Bench.Request {
        let requests = pass(60, awake: [member])[member] ?? []
        try #require(requests.count == 1, "\(requests)")
        return requests[0]
    }

    private func place(isPeer: Bool = false) -> KeyPlace {
        bench.turn()
        return Array(key.utf8).withUnsafeBytes {
            bench.router.place($0, bench.hash(key), isRead: true, isPeer: isPeer)
        }
    }

    /// Returns an owed delete's line without its age, and the age in milliseconds.
    private func parts(_ request: Bench.Request) -> (line: String, age: Int) {
        let words = request.text.dropLast().split(separator: " ")
        let age = words.first { $0.first == "Y" }.flatMap { Int($0.dropFirst()) }
        return (words.filter { $0.first != "Y" }.joined(separator: " "), age ?? 0)
    }

    /// Loses the owner, and has a set answered early.
    private func refuseSet() {
        bench.close(1)
        bench.forward(set, of: client, to: 1)
        pass(420)
        #expect(bench.take(client) == "NOT_STORED\r\n")
    }

    // MARK: Writes that were not sent

    @Test func theFirstWriteWaits400MillisecondsAndLaterOnesDoNot() {
        bench.close(1)
        bench.forward(set, of: client, to: 1)
        pass(390)
        #expect(bench.take(client) == "" && bench.paused == [client])
        pass(30)
        #expect(bench.take(client) == "NOT_STORED\r\n")
        bench.forward("set other 0 0 1\r\nx\r\n", of: client, to: 1)
        bench.turn()
        #expect(bench.take(client) == "NOT_STORED\r\n" && bench.paused.isEmpty)
        #expect(bench.host.outages.earlyAnswers == 2 && bench.host.outages.count == 2)
    }

    @Test func anOwnerThatReturnsInTimeGetsTheWrite() throws {
        bench.close(1)
        bench.forward(set, of: client, to: 1)
        pass(200)
        bench.open(1)
        let request = try next(1)
        #expect(request.text == set)
        reply(1, request, "STORED\r\n")
        #expect(bench.take(client) == "STORED\r\n" && bench.host.outages.total == 0)
    }

    @Test(arguments: [
        ("add KEY 0 0 1\r\nx", 400), ("replace KEY 0 0 1\r\nx", 400), ("touch KEY 60", 400),
        ("append KEY 0 0 1\r\nx", 400), ("cas KEY 0 0 1 7\r\nx", 400), ("incr KEY 1", 900),
    ])
    func aConditionalWriteGetsItsOwnersAnswerOrAnError(command: String, wait: Int) throws {
        let text = command.replacing("KEY", with: key) + "\r\n"
        bench.close(1)
        bench.forward(text, of: client, to: 1)
        pass(wait - 10)
        #expect(bench.take(client) == "")
        pass(30)
        #expect(bench.take(client) == "SERVER_ERROR owner unreachable\r\n")
        bench.forward(text, of: client, to: 1)
        pass(wait - 100)
        try bench.install(members: [0, 2])
        reply(2, try next(2), "THE ANSWER\r\n")
        #expect(bench.take(client) == "THE ANSWER\r\n" && bench.host.outages.total == 0)
    }

    /// Dispatches commands for member 1 on one connection, and returns their replies.
    private func dispatch(_ commands: [String], every milliseconds: Int = 420) -> [String] {
        var handle = bench.handle(client)
        return commands.map { command in
            _ = bench.withCommand(command.replacing("KEY", with: key) + "\r\n") {
                bench.router.dispatch(
                    $0, .member(bench.place(1), isToHolder: false), of: &handle, in: bench.host,
                    reply: &bench.reply)
            }
            pass(milliseconds)
            return bench.take(client)
        }
    }

    @Test func onlyAnAddThatDirectlyFollowsAReadOfItsKeyIsAFill() {
        bench.close(1)
        let add = "add KEY 0 0 1\r\nx"
        let replies = dispatch(["get KEY", add, add, "gets KEY", "get other", add])
        let (miss, error) = ("END\r\n", "SERVER_ERROR owner unreachable\r\n")
        #expect(replies == [miss, "NOT_STORED\r\n", error, miss, miss, error])
        #expect(bench.host.outages.total == 0)
    }

    @Test func aFillThatWasSentIsAnsweredOnceItCanNoLongerRun() throws {
        _ = dispatch(["get KEY", "add KEY 0 0 1\r\nx"], every: 0)
        let began = bench.now
        #expect(bench.frames(1).last?.header.deadline ?? began <= began + .milliseconds(400))
        pass(490)
        #expect(bench.take(client) == "END\r\n")
        pass(20)
        #expect(bench.take(client) == "NOT_STORED\r\n" && bench.host.outages.total == 0)
    }

    @Test(arguments: [(BinaryOpcode.touch, false), (.getAndTouch, true)])
    func aBinaryTouchIsNotToldThatItsItemIsMissing(opcode: BinaryOpcode, misses: Bool) {
        bench.close(1)
        var handle = bench.handle(client)
        _ = bench.withRequest(opcode, key, extras: 4) {
            bench.router.dispatch(
                $0, .member(bench.place(1), isToHolder: false), of: &handle, in: bench.host,
                reply: &bench.reply)
        }
        pass(420)
        let status = Array(bench.takeBytes(client).dropFirst(6).prefix(2))
        #expect(status.count == 2 && status != [0, 0] && (status == [0, 1]) == misses)
    }

    @Test func anAddOwesNothingAndASilentWriteKeepsItsConnection() {
        bench.close(1)
        bench.forward("add \(key) 0 0 1 noreply\r\nx\r\n", of: client, to: 1)
        pass(420)
        #expect(bench.take(client) == "" && bench.closed.isEmpty && bench.paused.isEmpty)
        #expect(bench.host.outages.earlyAnswers == 1 && bench.host.outages.total == 0)
    }

    @Test func anOwedKeyMissesAndLaterWritesFollowTheDelete() throws {
        refuseSet()
        #expect(place() == .unsettled && place(isPeer: true) == .moved)
        bench.open(1)
        let delete = try next(1)
        #expect(parts(delete).line == "md \(key)")
        bench.forward(set, of: client, to: 0)
        reply(1, delete, "HD\r\n")
        #expect(try next(1).text == set)
        #expect(place() == .other(bench.place(1)) && bench.host.outages.count == 0)
    }

    @Test func aReadThatWaitedBehindAnEarlyAnswerMisses() throws {
        bench.forward("set \(key) 0 0 1 noreply\r\nx\r\n", of: client, to: 1)
        // A read for this node is parked, as is one that was deferred while its key moved away.
        bench.forward("get \(key)\r\n", of: client, to: 0)
        let write = try next(1)
        bench.refuse(1, Bench.Request(identifier: write.identifier, text: ""), .expired)
        #expect(parts(try next(1)).line == "md \(key)")
        #expect(bench.take(client) == "END\r\n")
    }

    @Test func anOwedDeleteIsRepeatedUntilItIsConfirmed() throws {
        refuseSet()
        bench.open(1)
        bench.refuse(1, try next(1), .unsettled)
        reply(1, try next(1), "SERVER_ERROR too many commands wait for this key\r\n")
        _ = try next(1)
        bench.close(1)
        bench.open(1)
        reply(1, try next(1), "NF\r\n")
        #expect(pass(100, awake: [1]).isEmpty && bench.host.outages.count == 0)
    }

    @Test func anOwedDeleteSparesWhatWasWrittenAfterItsAnswer() throws {
        refuseSet()
        pass(2_000)
        bench.open(1)
        #expect((1_900...2_000).contains(parts(try next(1)).age))
    }

    @Test func anOwedDeleteDoesNotSpareAnotherConnectionsEarlierWrite() throws {
        bench.forward(set, of: bench.connect(), to: 1)
        pass(500)
        bench.forward(set, of: client, to: 1)
        pass(150)
        #expect(bench.take(client) == "NOT_STORED\r\n")
        reply(1, try #require(bench.requests(1).first), "STORED\r\n")
        #expect(try next(1).text == "md \(key)\r\n")
    }

    @Test(arguments: [
        (["cas KEY 0 0 1 7\r\nx"], " C7"), (["md KEY C7", "ms KEY 1 C7\r\nx"], " C7"),
        (["md KEY C7", "md KEY C8"], ""), (["ms KEY 1 C8 I\r\nx"], ""),
        (["append KEY 0 0 1\r\nx"], ""),
    ])
    func anOwedDeleteRemovesOnlyWhatItsLostWritesWouldHaveChanged(writes: [String], flag: String)
        throws
    {
        for write in writes {
            bench.forward(write.replacing("KEY", with: key) + "\r\n", of: bench.connect(), to: 1)
        }
        _ = bench.requests(1)
        bench.close(1)
        bench.open(1)
        let request = try next(1)
        #expect(parts(request).line == "md \(key)\(flag)" && bench.host.outages.count == 1)
        reply(1, request, "EX\r\n")
        #expect(bench.host.outages.count == 0)
    }

    @Test func aDeleteWaitsForItsOwnerAndGetsAFullTimeout() throws {
        bench.close(1)
        bench.forward("delete \(key)\r\n", of: client, to: 1)
        pass(700)
        bench.open(1)
        let request = try next(1)
        pass(800, awake: [1])
        reply(1, request, "DELETED\r\n")
        #expect(bench.take(client) == "DELETED\r\n")
    }

    @Test func aDeleteThatWaitsLongBeginsItsReplyAndEndsItOnceTheKeyIsGone() throws {
        bench.close(1)
        bench.forward("delete \(key)\r\n", of: client, to: 1)
        pass(780)
        #expect(bench.take(client) == "")
        pass(60)
        #expect(bench.take(client) == "NO")
        pass(3_800)
        try bench.install(members: [0, 2])
        let request = try next(2)
        #expect(parts(request).line == "md \(key) W" && bench.take(client) == "T_FOUN")
        reply(2, request, "HD\r\n")
        bench.turn()
        #expect(bench.take(client) == "D\r\n")
    }

    /// Has a pipelined set stored at a new, empty owner, while `command` waits behind it.
    private func storeSet(before command: String) throws {
        bench.close(1)
        bench.forward(set, of: client, to: 1)
        bench.forward(command, of: client, to: 1)
        pass(200)
        try bench.install(members: [0, 2])
        let request = try next(2)
        try #require(request.text == set)
        pass(200)
        reply(2, request, "STORED\r\n")
    }

    @Test func aDeleteDoesNotSpareWhatItsOwnClientStoredBeforeIt() throws {
        try storeSet(before: "delete \(key)\r\n")
        let request = try next(2)
        #expect(request.text == "delete \(key)\r\n")
        reply(2, request, "DELETED\r\n")
        #expect(bench.take(client) == "STORED\r\nDELETED\r\n")
    }

    @Test(arguments: [false, true])
    func anOwedDeleteDoesNotSpareWhatItsOwnClientStoredBeforeIt(isReset: Bool) throws {
        try storeSet(before: "set \(key) 0 0 1\r\ny\r\n")
        if isReset {
            _ = bench.router.disconnect(client)
        } else {
            bench.refuse(2, try next(2), .withheld)
        }
        #expect(parts(try next(2)).age < 60)
        #expect(isReset || bench.take(client) == "STORED\r\nNOT_STORED\r\n")
    }

    @Test(arguments: [false, true])
    func aWriteWhoseClientHasHungUpBecomesADelete(isReset: Bool) throws {
        bench.close(1)
        bench.forward(set, of: client, to: 1)
        pass(100)
        if isReset { _ = bench.router.disconnect(client) } else { _ = hangUp() }
        bench.open(1)
        #expect(parts(try next(1)).line == "md \(key)")
    }

    private func hangUp(afterStall: Bool = false) -> Bool {
        var connection = RoutedConnection(1)
        connection.queue = client
        return bench.router.hangUp(connection, afterStall: afterStall)
    }

    @Test func aWriteIsSentIfItsClientClosedWithoutWaiting() throws {
        bench.close(1)
        bench.forward(set, of: client, to: 1)
        let hasGivenUp = hangUp()
        pass(100)
        bench.open(1)
        #expect(try next(1).text == set && !hasGivenUp)
    }

    @Test(arguments: [("set", 450, true), ("set", 300, false), ("add", 450, false)])
    func aDeleteFollowsAValueThatWasSentIfItsClientTimedOut(
        verb: String, wait: Int, isDeleted: Bool
    ) {
        bench.forward("\(verb) \(key) 0 0 1\r\nx\r\n", of: client, to: 1)
        pass(wait)
        let hasGivenUp = hangUp()
        #expect(hasGivenUp == (wait > 400))
        // The owner is still silent.
        let sent = bench.requests(1).map(\.text).filter { !$0.isEmpty }.dropFirst()
        #expect(Array(sent) == (isDeleted ? ["md \(key)\r\n"] : []))
    }

    @Test func aRefusedValueIsNotSentAgainAfterItsClientHasGivenUp() throws {
        bench.forward(set, of: client, to: 1)
        let request = try next(1)
        _ = hangUp(afterStall: true)
        bench.refuse(1, request, .unsettled)
        let sent = pass(100, awake: [1])[1] ?? []
        #expect(!sent.isEmpty && sent.allSatisfy { $0.text == "md \(key)\r\n" })
    }

    @Test func aWriteThatExpiredAtItsOwnerIsAnsweredEarly() throws {
        bench.forward(set, of: client, to: 1)
        let request = try next(1)
        bench.refuse(1, Bench.Request(identifier: request.identifier, text: ""), .expired)
        bench.turn()
        #expect(bench.take(client) == "NOT_STORED\r\n")
    }

    @Test func aWriteThatWasOvertakenFailsAndOwesItsDelete() throws {
        bench.forward(set, of: client, to: 1)
        bench.refuse(1, try next(1), .overtaken)
        #expect(parts(try next(1)).line == "md \(key)")
        #expect(bench.take(client) == "SERVER_ERROR owner unreachable\r\n")
    }

    @Test func aNodeThatWasRemovedStillHoldsWritesBehindItsDeletes() throws {
        refuseSet()
        try bench.install(members: [1, 2])
        let (text, hash) = ("delete \(key)\r\n", bench.hash(key))
        let route = bench.router.chooseRoute(
            [bench.command(text)], Array(key.utf8).span.bytes, hash, place(), isAlone: true,
            of: client)
        #expect(route == .member(2, isToHolder: false))
    }

    @Test(arguments: [true, false]) func aCommandWaitsBrieflyForTheFirstTable(isRead: Bool) {
        var router = ClusterRouter(bench.host, id: Bench.member(0).id, bootID: 1)
        var connection = RoutedConnection(1)
        let command = bench.command(isRead ? "get \(key)\r\n" : set)
        let routes = [0, 900, 150].map { (milliseconds: Int64) in
            bench.host.now = bench.now.advanced(by: .milliseconds(milliseconds))
            router.beginTurn(at: bench.clocks)
            return Array(key.utf8).withUnsafeBytes {
                let place = router.place([command], $0, bench.hash(key), of: &connection)
                return router.route(
                    [command], $0, bench.hash(key), place, isAlone: true, of: &connection)
            }
        }
        #expect(routes == [nil, nil, isRead ? .refused(.withheld) : .member(0, isToHolder: false)])
    }

    // MARK: Writes that were sent

    @Test(arguments: [("set KEY 0 0 1\r\nx", "STORED"), ("delete KEY", "NOT_FOUND")])
    func aWriteToALostOwnerIsAnsweredAfterTheDelete(command: String, answer: String) throws {
        let words = command.split(separator: " ").map { $0 == "KEY" ? key : String($0) }
        bench.forward(words.joined(separator: " ") + "\r\n", of: client, to: 1)
        bench.close(1)
        pass(2_000)
        try bench.install(members: [0, 2])
        let request = try next(2)
        let beginning = bench.take(client)
        #expect(
            beginning.count == ["set": 4, "delete": 5][words[0]]
                && (1_000..<1_060).contains(parts(request).age + 30))
        reply(2, request, "NF\r\n")
        bench.turn()
        #expect(beginning + bench.take(client) == answer + "\r\n")
    }

    @Test func aJumpOfTheClockDoesNotBringALateAnswerForward() throws {
        bench.forward(set, of: client, to: 1)
        _ = try next(1)
        bench.pass(milliseconds: 1_100)
        bench.close(1)
        bench.open(1)
        reply(1, try next(1), "NF\r\n")
        // The owner may still get the write, because its clock has not jumped.
        pass(700, awake: [1])
        let beginning = bench.take(client)
        #expect(beginning.utf8.last != UInt8(ascii: "\n"))
        pass(200, awake: [1])
        #expect(beginning + bench.take(client) == "STORED\r\n")
    }

    @Test(arguments: [
        ("incr KEY 1", 0), ("add KEY 0 0 1\r\nx", 0), ("touch KEY 60", 0),
        ("replace KEY 0 0 1\r\nx", 1),
    ])
    func aLostWriteWithoutALateAnswerFailsAtOnce(command: String, owed: Int) {
        bench.forward(command.replacing("KEY", with: key) + "\r\n", of: client, to: 1)
        bench.close(1)
        #expect(bench.take(client) == "SERVER_ERROR outcome unknown\r\n")
        #expect(bench.host.outages.count == owed)
    }

    @Test(arguments: [
        ("get KEY", "VALUE KEY 0 1\r\n1\r\nEND", "END"),
        ("gat 60 KEY", "VALUE KEY 0 1\r\n1\r\nEND", "SERVER_ERROR outcome unknown"),
        ("incr KEY 1", "2", "SERVER_ERROR outcome unknown"), ("touch KEY 60", "TOUCHED", "TOUCHED"),
        ("incr KEY 1 noreply", "", ""),
        ("append KEY 0 0 1\r\ny", "STORED", "SERVER_ERROR outcome unknown"),
        ("cas KEY 0 0 1 7\r\ny", "STORED", "SERVER_ERROR outcome unknown"),
    ])
    func noReplyShowsTheValueFromBeforeALostWrite(command: String, owners: String, clients: String)
        throws
    {
        func line(_ text: String) -> String {
            text.isEmpty ? "" : text.replacing("KEY", with: key) + "\r\n"
        }
        bench.forward(line("set KEY 0 0 1 noreply\r\nx"), of: client, to: 1)
        _ = try next(1)
        bench.close(1)
        bench.open(1)
        bench.forward(line(command), of: client, to: 1)
        let requests = pass(60, awake: [1])[1] ?? []
        reply(1, try #require(requests.first { $0.text == line(command) }), line(owners))
        reply(1, try #require(requests.first { $0.text.hasPrefix("md") }), "HD\r\n")
        pass(1_000, awake: [1])
        #expect(bench.take(client) == line(clients) && bench.closed.isEmpty)
    }

    @Test func aLostSetIsAnsweredIfItsOwnerComesBack() throws {
        bench.forward(set, of: client, to: 1)
        _ = try next(1)
        bench.close(1)
        bench.open(1)
        let request = try next(1)
        #expect(request.text == "md \(key)\r\n")
        reply(1, request, "HD\r\n")
        pass(1_000, awake: [1])
        #expect(bench.take(client) == "STORED\r\n")
    }

    // MARK: Slow replies

    @Test(arguments: [
        ("set KEY 0 0 1\r\nx", "STORED", "STORED"), ("delete KEY", "DELETED", "NOT_FOUND"),
    ])
    func anOwnerThatWakesCompletesTheReply(command: String, owners: String, clients: String) throws
    {
        bench.forward(command.replacing("KEY", with: key) + "\r\n", of: client, to: 1)
        pass(900)
        let beginning = bench.take(client)
        reply(1, try #require(bench.requests(1).first), owners + "\r\n")
        #expect(!beginning.isEmpty && beginning + bench.take(client) == clients + "\r\n")
    }

    @Test func aSetThatIsRefusedAfterItsReplyHasBegunGetsTheLateAnswer() throws {
        bench.forward(set, of: client, to: 1)
        pass(950)
        let request = try #require(bench.requests(1).first)
        bench.refuse(1, Bench.Request(identifier: request.identifier, text: ""), .expired)
        let delete = try next(1)
        #expect(bench.take(client) == "STO")
        reply(1, delete, "HD\r\n")
        bench.turn()
        #expect(bench.take(client) == "RED\r\n")
    }

    @Test(arguments: [BinaryOpcode.set, .delete])
    func aBinaryReplyBeginsWithTheBytesBeforeItsStatus(opcode: BinaryOpcode) throws {
        var handle = bench.handle(client)
        _ = bench.withRequest(opcode, key, extras: opcode == .set ? 8 : 0) {
            bench.router.dispatch(
                $0, .member(bench.place(1), isToHolder: false), of: &handle, in: bench.host,
                reply: &bench.reply)
        }
        bench.close(1)
        pass(4_000)
        #expect(bench.takeBytes(client) == [0x81, opcode.rawValue, 0, 0, 0, 0])
        try bench.install(members: [0, 2])
        reply(2, try next(2), "NF\r\n")
        bench.turn()
        #expect(
            bench.takeBytes(client).prefix(2) == [0, opcode == .set ? 0 : 1] && bench.closed.isEmpty
        )
    }

    @Test func theFirstPieceHasTwoBytesAndNoGapReachesASecond() {
        bench.forward(set, of: client, to: 1)
        var pieces: [String] = []
        for step in 1...350 {
            pass(10)
            if case let piece = bench.take(client), !piece.isEmpty {
                pieces.append("\(piece) \(step / 10)")
            }
        }
        // The times are in tenths of a second.
        #expect(pieces == ["ST 4", "O 8", "R 16", "E 25"])
    }

    @Test(arguments: [("set KEY 0 0 1\r\nx", "STORED"), ("delete KEY", "NOT_FOUND")])
    func otherClientsGetOnlyWholeReplies(command: String, answer: String) throws {
        let client = bench.connect()
        bench.forward(command.replacing("KEY", with: key) + "\r\n", of: client, to: 1)
        pass(3_000)
        #expect(bench.take(client) == "")
        try bench.install(members: [0, 2])
        reply(2, try next(2), "NF\r\n")
        bench.turn()
        #expect(bench.take(client) == answer + "\r\n")
    }

    // MARK: Silence

    @Test func aSilentOwnersReadsMissAndItsLateAnswerCounts() throws {
        let reader = bench.connect()
        bench.forward(set, of: client, to: 1)
        bench.forward("get \(key)\r\n", of: reader, to: 1)
        pass(390)
        #expect(bench.take(reader) == "")
        pass(30)
        #expect(bench.take(reader) == "END\r\n")
        bench.forward("set other 0 0 1\r\nx\r\n", of: reader, to: 1)
        bench.turn()
        #expect(bench.take(reader) == "NOT_STORED\r\n")
        reply(1, try #require(bench.requests(1).first), "STORED\r\n")
        #expect(bench.take(client) == "STORED\r\n")
    }

    @Test func aSilentLinkIsClosedAfterASecond() {
        bench.forward("get \(key)\r\n", of: client, to: 1)
        pass(1_020)
        #expect(bench.hungUp == [bench.link(1)])
    }

    @Test func aNodeThatLosesItsLeaseClosesTheIdleLinksThatAreDead() {
        pass(2_000)
        #expect(bench.hungUp.isEmpty)
        bench.host.lease.end = bench.now
        pass(1_100)
        #expect(bench.hungUp == [bench.link(1)])
    }

    @Test func neitherASlowCommandNorAStallOfThisLoopIsSilence() {
        bench.forward("get \(key)\r\n", of: client, to: 1)
        pass(450, awake: [1])
        bench.pass(milliseconds: 450)
        #expect(bench.take(client) == "")
    }

    // MARK: Limits

    @Test func inALastingOutageNothingWaitsAndNoWriteIsForgotten() {
        let deleter = bench.connect(takesPartialReplies: true)
        let writer = bench.connect(takesPartialReplies: true)
        bench.forward(set, of: writer, to: 1)
        bench.close(1)
        bench.forward("delete other\r\n", of: deleter, to: 1)
        _ = dispatch(Array(repeating: "touch KEY 0", count: 7), every: 900)
        #expect(bench.take(deleter) == "NOT_FOUN" && bench.take(writer) == "STORE")
        #expect(bench.closed == [deleter, writer])
        let commands = ["set a 0 0 1\r\nx", "delete b", "delete c noreply", "incr d 1", "gat 9 e"]
        let error = "SERVER_ERROR owner unreachable\r\n"
        #expect(dispatch(commands, every: 10) == ["NOT_STORED\r\n", error, "", error, "END\r\n"])
        #expect(bench.host.outages.count == 5 && !bench.closed.contains(client))
    }

    @Test func anOutageRestartsOnceAfterAGap() {
        var outage: Outage?
        let isLasting = [0, 1, 10, 11, 20].map { (second: Int64) in
            let now = Instant(nanoseconds: second * 1_000_000_000)
            outage.recordWrite(isNew: true, at: now)
            return outage?.isLasting(at: now)
        }
        #expect(isLasting == [false, false, false, false, true])
    }

    @Test func aNodeWithoutALeaseGivesErrorsAfterFiveSecondsAndStillOwes() throws {
        bench.host.lease.end = bench.now
        let keys = (0..<200).map { "own-\($0)" }.filter { bench.owner(of: $0) == 0 }.prefix(6)
        let replies = keys.map { key in
            bench.pass(milliseconds: 10)
            bench.forward("set \(key) 0 0 1\r\nx\r\n", of: client, to: 0)
            pass(1_000)
            return bench.take(client)
        }
        let early = Array(repeating: "NOT_STORED\r\n", count: 5)
        #expect(replies == early + ["SERVER_ERROR no serve lease\r\n"])
        #expect(bench.host.outages.count == 6)
    }

    @Test(arguments: [false, true])
    func aWriteThatNoFlushCanStandForGetsAnError(isCovered: Bool) throws {
        bench.host.outages.bytesLimit = 0
        let before = bench.table.topology
        let prefix = Array((isCovered ? "other" : key + ":session").utf8)
        let after = try #require(try before.backingUp(adding: [prefix], removing: []))
        try bench.install(after.reviewingBackups(after: before))
        bench.close(1)
        bench.forward(set, of: client, to: 1)
        pass(420)
        let reply = isCovered ? "NOT_STORED\r\n" : "SERVER_ERROR owner unreachable\r\n"
        #expect(bench.take(client) == reply && bench.host.outages.overflows == 1)
        #expect(bench.host.outages.forgotten == (isCovered ? 0 : 1))
    }

    @Test func aValueThatDoesNotFitTheRetryListIsAnsweredAtOnce() {
        bench.close(1)
        let value = String(repeating: "x", count: 1_000_000)
        let clients = (0..<5).map { _ in bench.connect() }
        for client in clients {
            bench.forward("set \(key) 0 0 1000000\r\n\(value)\r\n", of: client, to: 1)
        }
        bench.turn()
        #expect(clients.map(bench.take) == ["", "", "", "", "NOT_STORED\r\n"])
    }

    @Test func atMost1024DeletesAreInFlight() throws {
        refuseSet()
        let keys = (0..<5_000).map { "many-\($0)" }.filter { bench.owner(of: $0) == 1 }
        for key in keys.prefix(1_100) {
            bench.forward("set \(key) 0 0 1\r\nx\r\n", of: client, to: 1)
            bench.turn()
        }
        bench.open(1)
        let first = try #require(pass(200, awake: [1])[1])
        #expect(first.count == 1_024)
        for request in first { reply(1, request, "NF\r\n") }
        #expect(pass(50, awake: [1])[1]?.count == 77)
    }
}
