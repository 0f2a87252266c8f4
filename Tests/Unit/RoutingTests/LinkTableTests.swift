import Placement
import Primitives
import Testing

@testable import Routing

/// Tests a loop's links across table changes.
@Suite struct LinkTableTests {
    private let own = Bench.member(0)
    private let other = Bench.member(1)

    /// Installs a table; returns the links that are to be opened, and those that are to end.
    private func install(_ members: [Member], _ links: inout LinkTable) throws -> [[Int]] {
        var effects: [RouterEffect] = []
        let table = try RoutingTable(try Topology(founding: members), for: own.id)
        let retiring = links.install(table, effects: &effects)
        return [
            effects.compactMap { if case .connect(let link) = $0 { link } else { nil } }, retiring,
        ]
    }

    @Test func aMemberKeepsItsLinkAndANumberIsFreeOnceItsLinkHasEnded() throws {
        var links = LinkTable()
        var steps = [
            try install([own, other], &links), try install([own, other, Bench.member(2)], &links),
        ]
        steps.append(try install([own, Bench.member(2)], &links))
        links.remove(0)
        steps.append(try install([own, Bench.member(2), Bench.member(3)], &links))
        #expect(steps == [[[0], []], [[1], []], [[], [0]], [[0], []]])
    }

    /// The link to the node's old address stays open while it still answers.
    @Test func aNodeThatHasMovedIsAskedWhereItIsNow() throws {
        var links = LinkTable()
        var moved = other
        moved.peer.port += 1
        _ = try install([own, other], &links)
        let changes = try install([own, moved], &links)
        let numbers = [links.number(of: other.id), links.number(of: own.id)]
        #expect(changes == [[1], [0]] && numbers == [1, nil])
    }

    @Test func aDoubtHoldsForALinkThatComesLater() throws {
        var links = LinkTable()
        links.mark(other.id, isSuspect: true, isHeard: true)
        _ = try install([own, other], &links)
        let isSuspect = links[0]?.pointee.isSuspect
        #expect(isSuspect == true)
    }
}
