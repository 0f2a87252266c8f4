import Primitives
import Testing

@testable import Routing

/// The choice of a node for reads of a hot key.
@Suite struct ReadBalanceTests {
    private let candidates = [3, 5, 8]

    /// Counts how often each is asked, given the load of each node.
    private func counts(_ balance: ReadBalance, underWay: [Int: Int] = [:]) -> [Int: Int] {
        var random = SeededGenerator(seed: 1)
        var counts: [Int: Int] = [:]
        for turn in 0..<UInt64(3_000) {
            let chosen = balance.choose(of: candidates, turn: turn, using: &random) {
                underWay[$0] ?? 0
            }
            if let chosen { counts[chosen, default: 0] += 1 }
        }
        return counts
    }

    @Test(arguments: ReadBalance.allCases)
    func equalsAreAskedEquallyOften(_ balance: ReadBalance) {
        let counts = counts(balance)
        for candidate in candidates {
            #expect((900...1_100).contains(counts[candidate] ?? 0), "\(counts)")
        }
    }

    @Test func inTurnMeansWhateverTheyHaveToDo() {
        #expect(counts(.roundRobin, underWay: [5: 100]) == [3: 1_000, 5: 1_000, 8: 1_000])
    }

    @Test func whoHasLeastToDoGetsAll() {
        #expect(counts(.leastConnections, underWay: [3: 2, 5: 1, 8: 2]) == [5: 3_000])
    }

    /// The busiest of three is never the better of two; the idlest is in two pairs of three.
    @Test func ofTwoTheBetterIsAsked() {
        let counts = counts(.twoChoices, underWay: [3: 2, 5: 1, 8: 0])
        #expect(counts[3] == nil)
        #expect((1_900...2_100).contains(counts[8] ?? 0), "\(counts)")
    }

    @Test(arguments: ReadBalance.allCases)
    func aloneOneIsAskedAndOfNoneNobody(_ balance: ReadBalance) {
        var random = SeededGenerator(seed: 1)
        #expect(balance.choose(of: [7], turn: 9, using: &random) { _ in 4 } == 7)
        #expect(balance.choose(of: [], turn: 9, using: &random) { _ in 4 } == nil)
    }
}
