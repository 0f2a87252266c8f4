// Which of the nodes that may answer a read of a hot key is asked.
internal import Primitives

/// The way in which a node without a copy of a hot key chooses the node that it asks.
public enum ReadBalance: String, CaseIterable, Sendable {
    /// Of two nodes drawn at random the one with fewer requests of this loop under way
    /// (Mitzenmacher, "The Power of Two Choices in Randomized Load Balancing", IEEE TPDS 12(10),
    /// 2001).
    case twoChoices = "p2c"
    /// The one with the fewest.
    case leastConnections = "least-connections"
    /// One after the other.
    case roundRobin = "round-robin"
}

extension ReadBalance {
    /// Chooses one of `candidates`.
    ///
    /// - Parameters:
    ///   - candidates: The key's owner and the nodes that are to have a copy, by their places.
    ///   - turn: How many reads were given to somebody before.
    ///   - random: Draws the two that are compared (Mitzenmacher, "The Power of Two Choices in
    ///     Randomized Load Balancing", 2001).
    ///   - underWay: Requests that a node has yet to answer to this loop: a busy node has more.
    /// - Returns: Its place; nil where there is none.
    func choose(
        of candidates: [Int], turn: UInt64, using random: inout SeededGenerator,
        underWay: (Int) -> Int
    ) -> Int? {
        guard !candidates.isEmpty else { return nil }
        let first = Int(turn % UInt64(candidates.count))
        switch self {
        case .roundRobin: return candidates[first]
        case .leastConnections:
            // Of equals another one each time.
            let turned = candidates[first...] + candidates[..<first]
            return turned.min { underWay($0) < underWay($1) }
        case .twoChoices:
            let one = Int.random(in: 0..<candidates.count, using: &random)
            // Another one than the first.
            let step =
                candidates.count > 1 ? Int.random(in: 1..<candidates.count, using: &random) : 0
            let other = candidates[(one + step) % candidates.count]
            return underWay(other) < underWay(candidates[one]) ? other : candidates[one]
        }
    }
}

/// The choices of one loop, one for each read that several nodes may answer.
public struct ReadChoice: Sendable {
    private let balance: ReadBalance
    /// Reads that were given to somebody.
    private var turn: UInt64 = 0
    /// Draws among the nodes; all loops may draw alike, as each has reads of its own.
    private var random = SeededGenerator(seed: 0)

    init(_ balance: ReadBalance) { self.balance = balance }

    /// Chooses the next one.
    ///
    /// - Parameters:
    ///   - candidates: The places in the table of the nodes that may answer
    ///     (``CopyKeeper/readers(of:_:ownedBy:_:)``).
    ///   - underWay: Returns the number of requests that a node has yet to answer to this loop.
    /// - Returns: Its place; nil if there is none.
    public mutating func next(of candidates: [Int], underWay: (Int) -> Int) -> Int? {
        turn &+= 1
        return balance.choose(of: candidates, turn: turn, using: &random, underWay: underWay)
    }
}
