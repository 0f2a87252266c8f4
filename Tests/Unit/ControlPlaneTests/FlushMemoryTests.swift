// The cluster's record of prefix flushes: its contents, retention and size limit.
import Placement
import Primitives
import Testing

@testable import ControlPlane

@Suite struct FlushMemoryTests {
    private let topology: Topology

    init() throws {
        topology = try Topology(founding: [member("a"), member("b"), member("c")])
    }

    private func words(_ memory: FlushMemory) -> [String] {
        memory.flushes.map { "\(String(decoding: $0.prefix, as: UTF8.self)) \($0.number)" }
    }

    @discardableResult
    private func add(
        _ prefixes: [String], _ number: UInt64, sweptThrough swept: UInt64 = 0,
        _ topology: Topology? = nil, to memory: inout FlushMemory
    ) -> Bool {
        memory.add(
            prefixes.map { Array($0.utf8) }, number: number, sweptThrough: swept,
            topology ?? self.topology)
    }

    /// A later flush replaces the flushes of longer prefixes; an earlier flush does not.
    @Test func overlaps() {
        var longer = FlushMemory()
        add(["a:b:", "c:"], 2, to: &longer)
        add(["a:"], 3, to: &longer)
        #expect(words(longer) == ["c: 2", "a: 3"])
        var shorter = FlushMemory()
        add(["a:"], 2, to: &shorter)
        add(["a:b:"], 3, to: &shorter)
        #expect(words(shorter) == ["a: 2", "a:b: 3"])
        add(["a:", "a:", "a:x"], 4, to: &shorter)
        #expect(words(shorter) == ["a: 4"] && shorter.newest == 4)
    }

    @Test func whatIsSweptEverywhereIsForgotten() {
        var memory = FlushMemory()
        add(["a:"], 2, to: &memory)
        add(["b:"], 3, sweptThrough: 1, to: &memory)
        #expect(words(memory) == ["a: 2", "b: 3"])
        #expect(memory.hasSwept(through: 2, topology) && !memory.hasSwept(through: 1, topology))
        add(["c:"], 4, sweptThrough: 2, to: &memory)
        #expect(words(memory) == ["b: 3", "c: 4"] && memory.forgotten == 2)
        add([], 5, sweptThrough: 4, to: &memory)
        #expect(memory.flushes.isEmpty && memory.newest == 4)
    }

    /// The source of a hand-off may have sent items before it knew of the flush.
    @Test func whatMayStillArriveIsRemembered() throws {
        var memory = FlushMemory()
        add(["old:"], 2, to: &memory)
        let (a, b) = (Member.id(ofName: "a"), Member.id(ofName: "b"))
        let table = try RoutingTable(topology, for: a)
        let arcs = (0..<table.arcCount).filter { table.owner(ofArc: $0) == table.ownIndex }
            .map { table.arc($0) }
        let begun = try #require(try topology.beginningHandOff(of: arcs, from: a, to: b))
        add(["a:"], 4, sweptThrough: 9, begun, to: &memory)
        #expect(words(memory) == ["a: 4"], "the source knew of the older one")
        #expect(!memory.hasSwept(through: 9, begun))
        let over = try #require(try begun.abortingHandOff(begun.epoch))
        #expect(memory.hasSwept(through: 9, over))
    }

    /// A member that was taken out may come back with items that were flushed meanwhile.
    @Test func whoMayComeBackIsWaitedFor() throws {
        let lost = try topology.losing(Member.id(ofName: "b"))
        var memory = FlushMemory()
        add(["a:"], 2, to: &memory)
        let former = memory
        #expect(!lost.previousOwners.isEmpty && !memory.hasSwept(through: 9, lost))
        // The wait is bounded: before the record is full, that member's items are invalidated.
        for number in 0...UInt64(PrefixFlush.limit / 128) {
            let prefixes = (0..<64).map { "\(number)/\($0)/" }
            #expect(add(prefixes, 10 + number, sweptThrough: 9 + number, lost, to: &memory))
        }
        #expect(memory.flushes.count <= 64 && memory.forgotten > 2)
        #expect(memory.hasGap(after: former, known: 2, applied: 2))
        #expect(memory.hasGap(after: former, known: 1, applied: 900), "it was told, and too late")
        #expect(!memory.hasGap(after: former, known: 2, applied: 900))
        // A restarted process that kept the items of the previous process.
        let (none, forgotten) = (FlushMemory(), memory.forgotten)
        #expect(memory.hasGap(after: none, known: forgotten - 1, applied: 0))
        #expect(!memory.hasGap(after: none, known: forgotten, applied: 0))
    }

    @Test func aFullMemoryTakesNoMore() {
        var full = FlushMemory()
        for number in 0..<UInt64(PrefixFlush.limit / 64) {
            add((0..<64).map { "\(number)/\($0)/" }, number + 1, to: &full)
        }
        #expect(full.flushes.count == PrefixFlush.limit)
        let before = full
        #expect(!add(["x"], 100, to: &full) && full == before)
        #expect(add(["7/7/"], 101, to: &full))
        #expect(add(["x"], 102, sweptThrough: 2, to: &full))
    }

    @Test func whatNoKeyBeginsWithIsNoPrefix() {
        var memory = FlushMemory()
        add(["", String(repeating: "a", count: 251)], 2, to: &memory)
        #expect(memory.flushes.isEmpty)
    }

    /// A snapshot written by an older release has no record of earlier flushes.
    @Test func aFormerReleaseRemembersNothing() throws {
        var state = try CoordinatorState(founding: 2, member("a"), RingSettings())
        #expect(state.flush([[97]], sweptThrough: 0, at: 7) == .changed(epoch: 1))
        #expect(try CoordinatorState(snapshot: state.protobuf, at: 9) == state)
        // The record is the last field, which an older release omits.
        var fields = ProtobufWriter()
        fields.part(state.flushes, field: 65)
        let former = Array(state.protobuf.dropLast(fields.bytes.count))
        let read = try CoordinatorState(snapshot: former, at: 9)
        #expect(read.flushes.flushes.isEmpty && read.flushes.forgotten == 9)
        #expect(read.flushes.hasGap(after: state.flushes, known: 7, applied: 8))
        #expect(!read.flushes.hasGap(after: state.flushes, known: 7, applied: 9))
    }
}
