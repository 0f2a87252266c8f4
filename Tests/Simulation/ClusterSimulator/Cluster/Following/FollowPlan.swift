// The position functions and homes that a simulated cluster is told to follow.

import Placement
import Primitives

/// A kind of position function.
public enum FollowedKind: String, CaseIterable, Sendable {
    /// One rule with the reduction of this name.
    case ring, mod, jump, rendezvous
    /// Several rules for different prefixes, and sometimes keys without a rule.
    case rules
}

/// One seed's draws of functions and homes.
struct FollowPlan {
    /// The kind of the seed's functions, or nil if its cluster follows nothing.
    private(set) var kind: FollowedKind?
    var random: SeededGenerator
    /// True if the options name the kind, so that every seed must be able to follow.
    let isForced: Bool

    init(_ options: SimulationOptions) {
        random = SeededGenerator(seed: options.seed, purpose: 170)
        isForced = options.followedKind != nil
        let drawn = random.chance(permille: 400) ? random.pick(FollowedKind.allCases) : nil
        kind = options.followedKind ?? drawn
    }

    /// Makes a ring follow its clients, in some seeds from the founding.
    mutating func prepare(_ ring: inout RingSettings, movesItems: Bool) {
        if isForced { (ring.kind, ring.splits) = (.xxh3, []) }
        if !ring.placement.mayFollow || !movesItems { kind = nil }
        guard kind != nil else { return }
        ring.followMode = .on
        if random.chance(permille: isForced ? 600 : 300) { ring.start(with: function()) }
    }

    /// Draws a function, which is of the seed's kind most of the time.
    mutating func function() -> PositionFunction {
        let other = !isForced && random.chance(permille: 200)
        let kind = (other ? random.pick(FollowedKind.allCases) : kind) ?? .ring
        var rules = [rule(kind, prefix: "")]
        if kind == .rules {
            if random.chance(permille: 500) { rules = [] }
            for prefix in ["key-1", "key-2", "key-3", "key-10"] {
                rules.append(rule(random.pick(FollowedKind.allCases) ?? .ring, prefix: prefix))
            }
        }
        do throws(PlacementError) { return try PositionFunction(rules) } catch {
            preconditionFailure("a drawn function is invalid: \(error)")
        }
    }

    private mutating func rule(_ kind: FollowedKind, prefix: String) -> ClientRule {
        let count = Int(random.within(1...7))
        let hash = random.pick([ClientHash.crc32, .oaat, .md5, .fnv1a32]) ?? .crc32
        let (prefix, skip) = (Array(prefix.utf8), random.below(prefix.utf8.count + 1))
        switch kind {
        case .ring, .rules: return ClientRule(hash, .ring, prefix: prefix, skip: skip)
        case .mod: return ClientRule(hash, .modulo(count), prefix: prefix, skip: skip)
        case .jump: return ClientRule(.xxh64, .jump(count), prefix: prefix, skip: skip)
        case .rendezvous:
            let names = (0..<count).map { "machine-\($0):11211" }
            return ClientRule(.murmur3, .rendezvous(names), prefix: prefix, skip: skip)
        }
    }

    /// Draws homes among `nodes`, which may be absent or own nothing; some stretches get none.
    mutating func homes(for function: PositionFunction, among nodes: [NodeID]) -> ClientHomes {
        let buckets = function.rules.map { rule in
            let count = rule.reduction == .ring ? 1 + random.below(12) : Int(rule.bucketCount)
            return (0..<count).map { _ in random.chance(permille: 100) ? nil : random.pick(nodes) }
        }
        do throws(PlacementError) { return try ClientHomes(function, buckets: buckets) } catch {
            preconditionFailure("drawn homes are invalid: \(error)")
        }
    }
}
