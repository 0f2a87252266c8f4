// Decisions of the gate while a change of owners is not settled.
import Placement
import Primitives
import Testing

@Test("a key that is not settled is told apart from one without a lease")
func whatIsNotSettledIsToldApart() throws {
    let before = try Topology(founding: members(["a"]))
    let after = try before.changing(members: members(["a", "b"]))
    var gate = ServeGate(try RoutingTable(after, for: id("b")))
    let keys = (0..<50).map { Array("key-\($0)".utf8) }
    let (now, later) = (Instant(nanoseconds: 5), Instant(nanoseconds: 6))
    func verdicts(_ lease: ServeLease) -> [ServeGate.Verdict] {
        gate.begin(lease, at: now)
        return keys.map { gate.verdict($0.span.bytes, KeyHash(of: $0.span.bytes)) }
            .filter { if case .forward = $0 { false } else { true } }
    }
    let notBefore = Version(epoch: 2, counter: 0)
    let own = verdicts(ServeLease(end: later, settled: 2))
    #expect(!own.isEmpty && own.count < keys.count)
    #expect(own.allSatisfy { $0 == .serve(notBefore: notBefore) })
    // An arc that another node may still serve is unsettled, with or without a lease.
    for end in [later, now] {
        let open = verdicts(ServeLease(end: end, settled: 1))
        #expect(open.count == own.count && open.allSatisfy { $0 == .unsettled })
    }
    #expect(verdicts(ServeLease(end: now, settled: 2)).allSatisfy { $0 == .withhold })
}

@Test("arcs of a hand-off are served once their last changes are here, settled or not")
func whatIsAwaitedIsNotServed() throws {
    let (a, b) = (id("a"), id("b"))
    let arc = Arc.positions(after: 0, through: 1 << 63)
    let alone = try Topology(founding: members(["a"]))
    let joined = try alone.changing(
        members: members(["a", "b"]),
        overrides: OverridePlan(alone, members: members(["a", "b"])).overrides)
    let begun = try #require(try joined.beginningHandOff(of: [arc], from: a, to: b))
    let switched = try #require(try begun.switchingHandOff(3))
    let (now, later) = (Instant(nanoseconds: 5), Instant(nanoseconds: 6))
    func verdict(_ topology: Topology, _ lease: ServeLease) throws -> ServeGate.Verdict {
        var gate = ServeGate(try RoutingTable(topology, for: b))
        gate.begin(lease, at: now)
        let key = try #require(
            (0..<50).map { Array("\($0)".utf8) }.first {
                arc.contains(.position(KeyHash(of: $0.span.bytes).value))
            })
        return gate.verdict(key.span.bytes, KeyHash(of: key.span.bytes))
    }
    let notBefore = Version(epoch: 1, counter: 0)
    #expect(try verdict(begun, ServeLease(end: later, settled: 9, delivered: 9)) == .forward(0))
    // A settled change does not imply that the last updates arrived, but their arrival suffices.
    let cases: [(ServeLease, ServeGate.Verdict)] = [
        (ServeLease(end: later, settled: 9), .unsettled),
        (ServeLease(end: later, settled: 9, delivered: 2), .unsettled),
        (ServeLease(end: later, settled: 1, delivered: 3), .serve(notBefore: notBefore)),
        (ServeLease(end: now, settled: 9, delivered: 3), .withhold),
    ]
    for (lease, expected) in cases { #expect(try verdict(switched, lease) == expected) }
    // After its end, only the settled change counts.
    let ended = try #require(try switched.endingHandOff(3))
    #expect(try verdict(ended, ServeLease(end: later, settled: 4)) == .serve(notBefore: notBefore))
    #expect(try verdict(ended, ServeLease(end: later, settled: 3)) == .unsettled)
}
