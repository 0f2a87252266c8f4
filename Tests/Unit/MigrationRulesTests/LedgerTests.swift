import Primitives
import Testing

@testable import MigrationRules

@Suite struct LedgerTests {
    private var ledger = Ledger(
        source: .memcached, changesSource: true, start: 0, capacity: 0, secret: 1)

    private func key(_ text: String) -> ArraySlice<UInt8> { ArraySlice(text.utf8) }

    private mutating func list(_ name: String, server: Int = 0, expiry: Int64 = -1, idle: Int = 0) {
        ledger.listOnMemcached(
            key(name), server: server, cas: 1, expiry: expiry, idleSeconds: idle, size: 100)
    }

    private mutating func endPass() {
        while !ledger.check(PassRules(), at: 0, keyLimit: 1_000, deletionLimit: .max) {}
    }

    private mutating func take(limit: Int = .max, bytes: Int = .max, hasRoom: Bool = true) -> [Job]
    {
        ledger.takeBatch(at: 0, limit: limit, bytes: bytes, hasRoom: hasRoom)
    }

    private func names(_ jobs: [Job]) -> [String] {
        jobs.map { String(decoding: ledger.key(of: $0), as: UTF8.self) }
    }

    @Test mutating func theMostRecentlyUsedKeysComeFirstAndTheRestWaitsForRoom() {
        for (name, idle) in [("c", 30), ("a", 1), ("d", 99), ("b", 2)] { list(name, idle: idle) }
        endPass()
        let (first, second, rest) = (take(limit: 1), take(bytes: 150), take(hasRoom: false))
        let batches: [String] = [first, second, rest].map { names($0).joined() }
        #expect(batches == ["a", "bc", ""])
        #expect(ledger.counts.omitted[Omission.noRoom.rawValue] == 1)
    }

    @Test mutating func anItemWithATTLWaitsForItsWindowAndKeepsItsRoom() {
        var clock = ServerClock(followsTimer: false)
        clock.record(0, sent: 1, received: 1)
        for (idle, name) in ["a", "b", "c", "d", "e"].enumerated() {
            list(name, expiry: name == "a" || name == "c" ? 100 : -1, idle: idle)
        }
        endPass()
        ledger.windows.limit.keys = 2
        // Rounding would cost 0.8 s.
        ledger.windows.update([clock], at: 0.2)
        let early = take()
        let (hasWork, backlog) = (ledger.hasWork(at: 0), ledger.backlog)
        #expect(names(early) == ["b"])
        #expect(!hasWork && backlog == 4)
        ledger.windows.update([clock], at: 0.7)
        let timely = take(hasRoom: false)
        #expect(names(timely) == ["a", "c"])
        #expect(ledger.isAtRest)
        ledger.postpone(timely[0], untilWindowOf: 0)
        let again = take()
        #expect(names(again) == ["a"])
    }

    @Test mutating func aBatchHasALimitedNumberOfKeyBytes() {
        for number in 1_000..<1_400 { list(String(repeating: "k", count: 246) + "\(number)") }
        endPass()
        let count = take().count
        let expected: Int = Ledger.batchKeyBytes / 250 + 1
        #expect(count == expected)
    }

    @Test(arguments: ["xx", "xy", "x"])
    mutating func aKeyOnSeveralServersIsCopiedOnlyIfAllAgree(values: String) {
        list("k", server: 0)
        list("k", server: 1)
        endPass()
        let job = take()[0]
        let items = values.utf8.enumerated().map { Reading(server: $0, cas: 1, value: [$1]) }
        let copy = ledger.decide(job, memcached: items, kiln: nil)
        let (isCopied, agree) = (copy != nil, values == "xx")
        #expect(job.server == nil)
        #expect(isCopied == agree)
    }

    private static let touches: [(Int64, Double, [Side])] = [
        (100, 100, []), (101, 100, [.kiln]), (100, 500, [.memcached]), (100, 102, []),
    ]

    @Test(arguments: touches)
    mutating func aTouchDeletesTheOtherItem(expiry: Int64, inKiln: Double, deleted: [Side]) {
        list("k", expiry: 100)
        endPass()
        let job = take()[0]
        var item = Reading(server: 0, cas: 1, value: [1])
        item.expiry = 100
        _ = ledger.decide(job, memcached: [item], kiln: nil)
        ledger.recordCopy(job, cas: 9, deadline: 100)
        ledger.kilnHasUpdates = true
        ledger.beginPass()
        list("k", expiry: expiry)
        for _ in 0..<2 {
            ledger.listOnKiln(key("k"), cas: 9, deadline: inKiln, size: 1)
        }
        endPass()
        let sides = [Side.memcached, .kiln].filter { !ledger.takeDeletions(on: $0).isEmpty }
        #expect(sides == deleted)
    }

    @Test(arguments: [1, 2, nil] as [UInt8?])
    mutating func aNewCASInACrossingCostsOnlyAChangedItem(value: UInt8?) {
        list("k")
        endPass()
        let job = take()[0]
        ledger.recordCopy(job, cas: 9, deadline: nil)
        ledger.kilnMayHaveRestamped = true
        ledger.beginPass()
        list("k")
        ledger.listOnKiln(key("k"), cas: 10, deadline: nil, size: 1)
        endPass()
        let original = Reading(server: 0, cas: 1, value: [1])
        let copy = value.map { Reading(server: 0, cas: 10, value: [$0]) }
        for job in take() { _ = ledger.decide(job, memcached: [original], kiln: copy) }
        let deletions: Int = ledger.deletionCount
        let expected: Int = value == 1 ? 0 : 2
        #expect(deletions == expected)
    }

    @Test mutating func stoppingAfterTheListedKeysWithdrawsOnlyChangedOnes() {
        list("listed")
        endPass()
        let job = take()[0]
        ledger.recordCopy(job, cas: 9, deadline: nil)
        var states: [Bool] = []
        for _ in 0..<2 {
            states.append(ledger.hasCopiedListedKeys)
            ledger.confirmCopies()
        }
        ledger.record(.replaced(at: 0), of: key("new"), on: .memcached, server: 0, size: 1, at: 0)
        let refresh = ledger.takeBatch(at: 9, limit: .max, bytes: .max, hasRoom: true)[0]
        ledger.recordCopy(refresh, cas: 10, deadline: nil)
        states.append(ledger.hasCopiedListedKeys)
        #expect(states == [false, false, true])

        _ = ledger.takeDeletions(on: .kiln)
        ledger.stopCopying(withdraws: true)
        let withdrawn = ledger.takeDeletions(on: .kiln).map(\.cas)
        #expect(withdrawn == [10])
    }

    @Test mutating func keysThatExistNowhereAreForgotten() {
        for round in 0..<20 {
            ledger.beginPass()
            for number in 0..<100 { list("\(round):\(number)") }
            endPass()
            _ = take()
            #expect(ledger.entries.count <= 300)
        }
    }

    @Test func aRecordHasTheSizeThatTheManualAssumes() {
        #expect(MemoryLayout<Ledger.Entry>.stride == 48)
    }

    @Test(arguments: UInt64(0)..<4) func theKeyTableBehavesLikeADictionary(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        var table = KeyTable(secret: seed)
        var model: [[UInt8]: Int] = [:]
        for step in 1...3_000 {
            let key = (0..<Int.random(in: 1...4, using: &random)).map { _ in
                UInt8.random(in: 0..<6, using: &random)
            }
            #expect(table.find(key[...]) == model[key])
            let number = table.insert(key[...])
            let known: Int = model[key] ?? number
            #expect(number == known)
            #expect(Array(table.key(number)) == key)
            model[key] = number
            guard step % 500 == 0 else { continue }
            func isObsolete(_ number: Int) -> Bool { (number + step).isMultiple(of: 3) }
            table.removeAll(where: isObsolete)
            model = model.filter { !isObsolete($0.value) }
            #expect(table.count == model.count)
        }
    }
}
