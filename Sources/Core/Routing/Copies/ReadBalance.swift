// Load balancing of hot key reads across the owner and the holders.
internal import Primitives

/// The policy for choosing a node to read a hot key from if there is no local copy.
public enum ReadBalance: String, CaseIterable, Sendable {
    /// Picks two nodes at random and uses the one with fewer requests in flight from this event
    /// loop.
    ///
    /// See Mitzenmacher, "The Power of Two Choices in Randomized Load Balancing", IEEE TPDS 12(10),
    /// 2001.
    case twoChoices = "p2c"
    /// Uses the node with the fewest requests in flight.
    case leastConnections = "least-connections"
    /// Uses each node in turn.
    case roundRobin = "round-robin"
}

extension ReadBalance {
    /// Chooses one of `candidates`.
    ///
    /// - Parameters:
    ///   - candidates: The member indexes of the key's owner and holders.
    ///   - turn: The number of reads balanced so far.
    ///   - random: The generator for ``twoChoices``.
    ///   - underWay: Returns the number of this event loop's requests in flight to a member.
    /// - Returns: The chosen member index, or nil if there are no candidates.
    func choose(
        of candidates: [Int], turn: UInt64, using random: inout SeededGenerator,
        underWay: (Int) -> Int
    ) -> Int? {
        guard !candidates.isEmpty else { return nil }
        let first = Int(turn % UInt64(candidates.count))
        switch self {
        case .roundRobin: return candidates[first]
        case .leastConnections:
            // Rotate the list, so that ties go to a different node each time.
            let turned = candidates[first...] + candidates[..<first]
            return turned.min { underWay($0) < underWay($1) }
        case .twoChoices:
            let one = Int.random(in: 0..<candidates.count, using: &random)
            // Pick a second node that differs from the first.
            let step =
                candidates.count > 1 ? Int.random(in: 1..<candidates.count, using: &random) : 0
            let other = candidates[(one + step) % candidates.count]
            return underWay(other) < underWay(candidates[one]) ? other : candidates[one]
        }
    }
}

/// One event loop's load balancing state for reads that several nodes can answer.
public struct ReadChoice: Sendable {
    private let balance: ReadBalance
    /// The number of reads balanced so far.
    private var turn: UInt64 = 0
    /// The random generator; a fixed seed is fine because event loops balance different reads.
    private var random = SeededGenerator(seed: 0)

    init(_ balance: ReadBalance) { self.balance = balance }

    /// Chooses the node for the next read.
    ///
    /// - Parameters:
    ///   - candidates: The member indexes of the nodes that can answer.
    ///   - underWay: Returns the number of this event loop's requests in flight to a member.
    /// - Returns: The chosen member index, or nil if there are no candidates.
    public mutating func next(of candidates: [Int], underWay: (Int) -> Int) -> Int? {
        turn &+= 1
        return balance.choose(of: candidates, turn: turn, using: &random, underWay: underWay)
    }
}
