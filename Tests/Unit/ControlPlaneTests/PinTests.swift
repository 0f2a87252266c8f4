import Placement
import Primitives
import SWIM
import Testing

@testable import ControlPlane

/// Tests pinned keys: all nodes agree on them, snapshots include them, and their number is limited.
@Suite struct PinTests {
    private static func founded() throws -> CoordinatorState {
        try CoordinatorState(founding: 9, member("a"), RingSettings())
    }

    private static func key(_ number: Int) -> [UInt8] { Array("key:\(number)".utf8) }

    @Test func pinsAreSetChangedAndTakenAway() throws {
        var state = try Self.founded()
        #expect(state.apply(.unpin([1])) == .unchanged(.outdated))
        #expect(state.apply(.pin(Pin(key: [2], copies: 3))) == .changed(epoch: 1))
        #expect(state.apply(.pin(Pin(key: [2], copies: 3))) == .unchanged(.outdated))
        #expect(state.apply(.pin(Pin(key: [1, 9], copies: 1))) == .changed(epoch: 1))
        #expect(state.apply(.pin(Pin(key: [2], copies: 4))) == .changed(epoch: 1))
        #expect(
            state.pins.pins == [Pin(key: [1, 9], copies: 1), Pin(key: [2], copies: 4)],
            "in the order of their bytes")
        #expect(try CoordinatorState(snapshot: state.protobuf) == state)
        #expect(state.apply(.unpin([2])) == .changed(epoch: 1))
        #expect(state.pins.pins.map(\.key) == [[1, 9]])
        #expect(state.topology?.epoch == 1, "nobody's ownership hangs on them")
        #expect(state.apply(.join(member("b"))) == .changed(epoch: 2))
        #expect(state.pins.pins.map(\.key) == [[1, 9]], "tables come and go")
    }

    @Test func nothingIsPinnedBeforeThereIsACluster() {
        var state = CoordinatorState()
        #expect(state.apply(.pin(Pin(key: [1], copies: 1))) == .unchanged(.noCluster))
    }

    @Test(
        "what makes no sense is refused",
        arguments: [(0, 1), (65, 1), (-1, 1), (3, 0), (3, 251)])
    func refusesNonsense(copies: Int, keyCount: Int) throws {
        var state = try Self.founded()
        let pin = Pin(key: [UInt8](repeating: 1, count: keyCount), copies: copies)
        #expect(state.apply(.pin(pin)) == .unchanged(.impossible))
        #expect(state.pins.pins.isEmpty)
    }

    @Test func thereAreNoMoreThan256() throws {
        var state = try Self.founded()
        for number in 0..<PinTable.limit {
            let outcome = state.apply(.pin(Pin(key: Self.key(number), copies: 64)))
            #expect(outcome == .changed(epoch: 1))
        }
        let full = state
        #expect(state.apply(.pin(Pin(key: [1], copies: 1))) == .unchanged(.tooManyPins))
        #expect(state == full)
        // A pinned key can still be changed, and removing one makes room.
        #expect(state.apply(.pin(Pin(key: Self.key(7), copies: 1))) == .changed(epoch: 1))
        #expect(state.apply(.unpin(Self.key(8))) == .changed(epoch: 1))
        #expect(state.apply(.pin(Pin(key: [1], copies: 1))) == .changed(epoch: 1))
        #expect(try CoordinatorState(snapshot: state.protobuf) == state)
    }

    @Test func aSnapshotWithMoreOrOddPinsIsReadAsFarAsItMakesSense() throws {
        var writer = ProtobufWriter()
        for number in 0..<PinTable.limit + 10 {
            writer.message(field: 50) {
                $0.bytes(Self.key(number), field: 1)
                $0.varint(number == 3 ? 9_999 : 2, field: 2)
            }
        }
        let state = try CoordinatorState(snapshot: writer.bytes)
        #expect(state.pins.pins.count == PinTable.limit)
        #expect(state.pins.pins.allSatisfy { $0.copies == 2 })
        for cut in 0..<60 { _ = try? CoordinatorState(snapshot: Array(writer.bytes.prefix(cut))) }
    }

    // MARK: In a cluster

    private static let names = ["a", "b", "c"]

    @Test func aPinAskedOfAnyNodeReachesAllAndOutlivesTheLeader() throws {
        var cluster = try TestNodes.cluster(Self.names)
        cluster.run(milliseconds: 2_000)
        let leader = try #require(cluster.leader)
        let asked = try #require(Self.names.first { $0 != leader })
        let pin = Pin(key: [107], copies: 2)
        cluster.step(.request(.pin(pin), ticket: 7), on: asked)
        cluster.run(milliseconds: 500)
        guard case .done = cluster[asked].answers[7] else {
            Issue.record("\(cluster[asked].answers)")
            return
        }
        for name in Self.names {
            #expect(cluster[name].pins == [pin])
            #expect(cluster[name].events.contains(.pinChanged(.pin(pin))))
        }
        cluster.isolated = [leader]
        cluster.run(milliseconds: 5_000)
        for name in Self.names where name != leader { #expect(cluster[name].pins == [pin]) }
        cluster.step(.request(.unpin(key: [107]), ticket: 8), on: asked)
        cluster.run(milliseconds: 500)
        for name in Self.names where name != leader { #expect(cluster[name].pins.isEmpty) }
        cluster.isolated = []
        cluster.run(milliseconds: 20_000)
        for name in Self.names { #expect(cluster[name].pins.isEmpty) }
    }

    @Test func aNewcomerLearnsThePinsAndARestartedNodeHasThem() throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        cluster.run(milliseconds: 2_000)
        let pin = Pin(key: [107], copies: 2)
        cluster.step(.request(.pin(pin), ticket: 7), on: "a")
        cluster.run(milliseconds: 500)
        try cluster.start("c", .join(["a:21211"]))
        cluster.run(milliseconds: 2_000)
        #expect(cluster["c"].pins == [pin])
        try cluster.start("b", .join(["a:21211"]), bootID: 2)
        cluster.run(milliseconds: 3_000)
        #expect(cluster["b"].pins == [pin])
    }

    @Test func oneTooManyIsRefusedWithTheReason() throws {
        var cluster = TestNodes()
        try cluster.start("a", .found(RingSettings()))
        cluster.run(milliseconds: 100)
        for number in 0...PinTable.limit {
            let pin = Pin(key: Self.key(number), copies: 1)
            cluster.step(.request(.pin(pin), ticket: UInt64(number)), on: "a")
            cluster.run(milliseconds: 10)
        }
        #expect(cluster["a"].answers[255] == .done(epoch: 1))
        #expect(cluster["a"].answers[256] == .unchanged(.tooManyPins))
        #expect(cluster["a"].pins.count == PinTable.limit)
    }
}
