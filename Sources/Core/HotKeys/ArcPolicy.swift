// Decides which arcs (ranges of the hash ring) get replicas. An arc qualifies if it receives more
// than its share of reads and no single key causes most of the excess.

/// The thresholds used by ``ArcPolicy``.
public struct ArcSettings: Equatable, Sendable {
    /// The excess load at which an arc becomes hot, as a fraction of an average node's load.
    ///
    /// Excess load, or excess heat, is the arc's load above its fair share, not counting keys that
    /// are copied individually.
    public var replicateHeat = 0.1
    /// The minimum number of operations per second for an arc to be hot.
    public var replicateOperationsPerSecond = 1_000.0
    /// The excess load at which an arc is replicated at once, as a fraction of an average node's
    /// load.
    public var urgentHeat = 0.5
    /// The minimum load of a node for any of its arcs to be replicated, where 1 is the average
    /// load.
    ///
    /// The default of 1.25 is the usual cap in consistent hashing with bounded loads.
    public var ownerHeat = 1.25
    /// A hot arc counts as cool once its excess load falls below this fraction of
    /// ``replicateHeat``.
    public var demoteShare = 0.4
    /// The time for which an arc must stay cool before it loses its replicas, in nanoseconds.
    public var coolNanoseconds: Int64 = 10_000_000_000
    /// The minimum time for which an arc keeps its replicas, in nanoseconds.
    ///
    /// The time doubles whenever the arc is replicated again soon after losing its replicas.
    public var residencyNanoseconds: Int64 = 30_000_000_000
    /// An arc flaps if it is replicated again within this many nanoseconds of losing its replicas.
    public var flapNanoseconds: Int64 = 120_000_000_000
    /// The maximum value that `residencyNanoseconds` can reach by doubling.
    public var longestResidencyNanoseconds: Int64 = 480_000_000_000
    /// The share of writes above which replicas cost more than they save.
    public var writeShareLimit = 0.05
    /// If one key causes more than this fraction of an arc's excess load, that key is copied
    /// instead of the arc.
    public var keyShareLimit = 0.5
    /// Replicas count as useless if they answer less than this fraction of an arc's reads.
    ///
    /// That happens when clients read more keys than the replicas can hold.
    public var copiedShare = 0.1
    /// The time in nanoseconds for which an arc gets no replicas after they have proved useless.
    public var banNanoseconds: Int64 = 600_000_000_000
    /// The minimum time between two replica changes by one node, in nanoseconds.
    ///
    /// Changes are rate-limited because each one creates a new routing table for all nodes.
    public var pauseNanoseconds: Int64 = 2_000_000_000
    /// The maximum number of replicated arcs per owner.
    public var arcLimit = 16

    /// Creates the default settings.
    public init() {}
}

/// The load on one arc of the hash ring during one 250 ms sub-window.
public struct ArcLoad<Mark: Hashable & Sendable>: Sendable {
    /// The arc's identifier, which stays valid when the routing table changes.
    public var mark: Mark
    /// Reads per second, answered by the owner or by replicas.
    public var reads: Double
    /// Reads per second that replicas answered.
    public var copiedReads: Double
    /// Writes per second.
    public var writes: Double
    /// The arc's share of all keys, 0 through 1.
    public var keyShare: Double
    /// Operations per second on the keys in the arc that are already copied individually.
    public var copiedOperations: Double
    /// Operations per second on the arc's busiest key that is not copied individually.
    public var largestKey: Double
    /// The number of nodes that currently serve the arc, including the owner.
    public var copies: Int

    /// Creates the load of an arc.
    public init(
        mark: Mark, reads: Double, copiedReads: Double = 0, writes: Double, keyShare: Double,
        copiedOperations: Double = 0, largestKey: Double = 0, copies: Int = 1
    ) {
        self.mark = mark
        self.reads = reads
        self.copiedReads = copiedReads
        self.writes = writes
        self.keyShare = keyShare
        self.copiedOperations = copiedOperations
        self.largestKey = largestKey
        self.copies = copies
    }
}

/// A pure state machine that decides which of a node's arcs should have replicas.
///
/// It runs every 250 ms. Like ``PromotionPolicy``, it waits before reversing a decision. Its delays
/// are longer, because every replica change alters the routing table, which all nodes must agree
/// on.
public struct ArcPolicy<Mark: Hashable & Sendable>: Sendable {
    /// A decision to change an arc's replicas.
    public struct Decision: Equatable, Sendable {
        /// The identifier of the arc whose replicas change.
        public var mark: Mark
        /// The number of nodes that should serve the arc, including the owner; 1 means no replicas.
        public var copies: Int
        /// A human-readable summary of the metrics behind the decision.
        public var reason: String
    }

    private struct Tracked: Sendable {
        var mark: Mark
        /// One bit for each of the last three sub-windows, set if the arc was above the threshold;
        /// bit 0 is the newest.
        var above: UInt8 = 0
        var replicatedAt: Int64?
        var coolSince: Int64?
        var demotedAt: Int64?
        var flaps = 0
        var isReplicated = false
        var bannedUntil: Int64 = .min
        var seenAt: Int64
    }

    /// The maximum number of tracked arcs; further arcs are evaluated in a later sub-window.
    private static var trackedLimit: Int { 256 }

    /// The thresholds and delays for adding and removing replicas.
    public var settings: ArcSettings
    private var tracked: [Tracked] = []
    private var nextDecision: Int64 = .min

    /// Creates a policy that tracks no arcs.
    public init(_ settings: ArcSettings = ArcSettings()) {
        self.settings = settings
    }

    /// Evaluates a node's arcs for one sub-window.
    ///
    /// - Parameters:
    ///   - arcs: The node's arcs that were read or written, or have replicas.
    ///   - total: The whole cluster's operations per second.
    ///   - nodes: The number of nodes that serve keys.
    ///   - now: The end of the sub-window, in nanoseconds on the node's clock.
    /// - Returns: A change for one arc, or nil if no arc needs to change.
    public mutating func step(
        _ arcs: [ArcLoad<Mark>], total: Double, nodes: Int, at now: Int64
    ) -> Decision? {
        let perOperation = Double(nodes) / max(total, 1)
        let ownHeat = arcs.reduce(0) { $0 + $1.reads + $1.writes } * perOperation
        var decision: Decision?
        var replicated = arcs.count { $0.copies > 1 }
        // Evaluate the hottest arcs first, since more may qualify than the limit allows. Filter
        // before sorting, because sorting all arcs takes 10 % of a small node's CPU time.
        var judged: [(arc: ArcLoad<Mark>, excess: Double)] = []
        for arc in arcs {
            let excess = excess(arc, nodes, perOperation)
            if isOfInterest(arc, excess) || tracked.contains(where: { $0.mark == arc.mark }) {
                judged.append((arc, excess))
            }
        }
        for (arc, excess) in judged.sorted(by: { $0.excess > $1.excess }) {
            guard let index = track(arc, excess, now) else { continue }
            tracked[index].seenAt = now
            tracked[index].isReplicated = arc.copies > 1
            let isAbove = isHot(arc, excess, ownHeat, perOperation)
            tracked[index].above = (tracked[index].above << 1 | (isAbove ? 1 : 0)) & 0b111
            guard decision == nil, now >= nextDecision else { continue }
            if arc.copies == 1 {
                let isDue =
                    tracked[index].above.nonzeroBitCount >= 2
                    || (isAbove && excess >= settings.urgentHeat)
                guard isDue, replicated < settings.arcLimit, nodes > 1,
                    now >= tracked[index].bannedUntil
                else { continue }
                replicated += 1
                decision = replicate(index, arc, excess, nodes, now)
            } else {
                decision = cool(index, arc, excess, now)
            }
        }
        prune(now)
        if decision != nil { nextDecision = now + settings.pauseNanoseconds }
        return decision
    }

    /// Returns an arc's load above its fair share, as a fraction of an average node's load.
    ///
    /// Operations on keys that are copied individually do not count.
    private func excess(_ arc: ArcLoad<Mark>, _ nodes: Int, _ perOperation: Double) -> Double {
        let operations = arc.reads + arc.writes - arc.copiedOperations
        return operations * perOperation - arc.keyShare * Double(nodes)
    }

    private func isHot(
        _ arc: ArcLoad<Mark>, _ excess: Double, _ ownHeat: Double, _ perOperation: Double
    ) -> Bool {
        excess >= settings.replicateHeat && ownHeat >= settings.ownerHeat
            && arc.reads + arc.writes >= settings.replicateOperationsPerSecond
            && arc.writes <= settings.writeShareLimit * (arc.reads + arc.writes)
            && arc.largestKey * perOperation <= settings.keyShareLimit * excess
    }

    private mutating func replicate(
        _ index: Int, _ arc: ArcLoad<Mark>, _ excess: Double, _ nodes: Int, _ now: Int64
    ) -> Decision {
        if let demoted = tracked[index].demotedAt {
            let flapped = now - demoted < settings.flapNanoseconds
            tracked[index].flaps = flapped ? tracked[index].flaps + 1 : 0
        }
        tracked[index].replicatedAt = now
        tracked[index].coolSince = nil
        let copies = min(nodes, 2 + Int((4 * excess).rounded(.up)))
        return Decision(mark: arc.mark, copies: copies, reason: reason(arc, excess))
    }

    private mutating func cool(
        _ index: Int, _ arc: ArcLoad<Mark>, _ excess: Double, _ now: Int64
    ) -> Decision? {
        let operations = arc.reads + arc.writes
        // This write limit is 1.5 times the limit for becoming hot, so that a borderline arc does
        // not flap.
        let isWriteHeavy = arc.writes > 1.5 * settings.writeShareLimit * operations
        let isUseless = arc.copiedReads < settings.copiedShare * arc.reads
        let isCool =
            isUseless || excess < settings.demoteShare * settings.replicateHeat || isWriteHeavy
            || operations < settings.demoteShare * settings.replicateOperationsPerSecond
        guard isCool else {
            tracked[index].coolSince = nil
            return nil
        }
        let since = tracked[index].coolSince ?? now
        tracked[index].coolSince = since
        // If `replicatedAt` is nil, a previous owner replicated the arc; assume that was long ago.
        let isSettled =
            tracked[index].replicatedAt.map { now - $0 >= residency(tracked[index]) } ?? true
        guard now - since >= settings.coolNanoseconds, isSettled else { return nil }
        if isUseless && excess >= settings.demoteShare * settings.replicateHeat {
            tracked[index].bannedUntil = now + settings.banNanoseconds
        }
        tracked[index].replicatedAt = nil
        tracked[index].coolSince = nil
        tracked[index].above = 0
        tracked[index].demotedAt = now
        return Decision(mark: arc.mark, copies: 1, reason: reason(arc, excess))
    }

    private func residency(_ arc: Tracked) -> Int64 {
        dampedResidency(
            settings.residencyNanoseconds, flaps: arc.flaps,
            longest: settings.longestResidencyNanoseconds)
    }

    private func reason(_ arc: ArcLoad<Mark>, _ excess: Double) -> String {
        let operations = arc.reads + arc.writes
        let writes = operations > 0 ? Int((100 * arc.writes / operations).rounded()) : 0
        return "exceeds its fair share by \(Int((100 * excess).rounded())) % of a node's load,"
            + " \(Int(operations)) ops/s, writes \(writes) %"
    }

    // MARK: Tracked arcs

    /// Returns the arc's index in `tracked`, first adding the arc if there is room and it is
    /// overloaded or has replicas.
    private mutating func track(_ arc: ArcLoad<Mark>, _ excess: Double, _ now: Int64) -> Int? {
        if let index = tracked.firstIndex(where: { $0.mark == arc.mark }) { return index }
        guard isOfInterest(arc, excess), tracked.count < Self.trackedLimit else { return nil }
        tracked.append(Tracked(mark: arc.mark, seenAt: now))
        return tracked.count - 1
    }

    /// Returns true if the arc's excess load reaches the replication threshold, or the arc has
    /// replicas.
    private func isOfInterest(_ arc: ArcLoad<Mark>, _ excess: Double) -> Bool {
        excess >= settings.replicateHeat || arc.copies > 1
    }

    /// Stops tracking arcs that are idle or no longer hot, unless they are barred from replication
    /// or lost their replicas recently.
    private mutating func prune(_ now: Int64) {
        tracked.removeAll { arc in
            if now < arc.bannedUntil { return false }
            if let demoted = arc.demotedAt, now - demoted < settings.flapNanoseconds {
                return false
            }
            let isOfUse = arc.above != 0 || arc.isReplicated || arc.replicatedAt != nil
            return !isOfUse || now - arc.seenAt > settings.flapNanoseconds
        }
    }
}
