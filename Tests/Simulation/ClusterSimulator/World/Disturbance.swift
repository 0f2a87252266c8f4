// The faults that the simulator injects.

import Primitives

/// A kind of injected fault, all of which the protocols must tolerate.
public enum Disturbance: String, CaseIterable, Sendable {
    /// Two groups of nodes that do not reach each other.
    case partition
    /// One group does not reach the other, but hears it.
    case oneWayPartition
    /// One node is cut off from all others in both directions.
    case isolation
    /// Nodes 1, 2 and 3 see each other; the fourth sees only 2, the fifth only 3 (Howard and
    /// Abraham, "Raft does not guarantee liveness in the face of network faults", 2020).
    case partialPartition
    /// Datagrams between some nodes are lost but streams pass, as with a missing firewall rule.
    case datagramBlock
    /// A node cannot resolve the others' names, so it can answer but cannot initiate contact.
    case blindness
    /// Some links hold back all packets and then release them at once.
    case clog
    /// Packets are lost, on every link.
    case loss
    /// Packets arrive twice, on every link.
    case duplication
    /// Some packets come much later than those sent after them.
    case reordering
    /// A process is killed; its writes survive in the kernel.
    case kill
    /// Whole nodes are killed or stopped, and come back with a memory file or saved items.
    case restartWithItems
    /// A machine loses its power: what was not synced is lost or torn.
    case powerLoss
    /// All machines lose their power at once.
    case blackout
    /// A machine comes back with an empty disk and a new identity.
    case wipe
    /// A process pauses and later resumes, as with SIGSTOP.
    case pause
    /// A disk takes 10 to 1,000 times its usual time.
    case slowDisk
    /// A sync fails: the node must stop at once.
    case syncError
    /// A bit of a stored file is inverted while its machine is down.
    case bitFlip
    /// A clock changes speed, within the drift bound that leases assume.
    case drift
    /// A clock jumps ahead by up to several seconds.
    case clockLeap
}

/// The frequency of each fault, drawn from the seed so that each seed has its own mix ("swarm
/// testing", Groce et al., ISSTA 2012), but with no fault left out.
struct FaultPlan {
    /// The maximum weight of a fault kind; the minimum is 1.
    static let weightLimit = 8
    /// The range of the mean pause between two disturbances, in nanoseconds.
    static let meanGap: ClosedRange<Int64> = 250_000_000...1_200_000_000
    /// The longest disturbance: 8 s, longer than any protocol timeout.
    static let longest: Int64 = 8_000_000_000

    private var random: SeededGenerator
    private var wheel: [Disturbance] = []
    private let gap: Int64
    /// The kinds still to occur once before random selection starts, so that every seed has all.
    private var firstRound: [Disturbance]

    init(
        kinds: [Disturbance], random: SeededGenerator,
        meanGap: ClosedRange<Int64> = FaultPlan.meanGap
    ) {
        var random = random
        for kind in kinds {
            wheel += Array(repeating: kind, count: 1 + random.below(Self.weightLimit))
        }
        gap = random.within(meanGap)
        firstRound = kinds.shuffled(using: &random)
        self.random = random
    }

    /// Draws the next disturbance, how long to wait for it and how long it lasts; nil if no kind is
    /// allowed.
    mutating func next() -> (kind: Disturbance, after: Int64, lasting: Int64)? {
        let wait = random.within(0...2 * gap)
        guard let drawn = firstRound.popLast() ?? random.pick(wheel) else { return nil }
        // Take the smaller of two draws to favour short durations.
        let lasting = min(
            random.within(20_000_000...Self.longest), random.within(20_000_000...Self.longest))
        return (drawn, wait, lasting)
    }
}
