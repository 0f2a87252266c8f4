// Keeps a proposal up to date with the sampled keys, at a bounded cost.
internal import Placement
internal import Primitives

/// The sampled keys, and the best proposal for them.
///
/// The model is *eager* for a while after the traffic changes: it asks for many samples and
/// processes them every few seconds. Otherwise it asks for few, and processes them twice a minute.
struct ClientModel: Sendable {
    /// The keys per second and node that are sampled when nothing is left to learn.
    static let trickle = 48
    /// The number of keys kept per member and ring, which leave under 1 % of a ring to guesses.
    static let ringKeysPerMember = 8_192
    /// The maximum number of keys kept.
    static let keyLimit = 131_072
    /// The number of keys kept while no rule is known, so that new clients soon dominate.
    private static let unexplainedKeyLimit = 1_024
    /// The time for which the model stays eager after the traffic changes.
    private static let eagerTime: Duration = .seconds(30)
    /// The improvement that a function needs to replace another, so that equal ones do not
    /// alternate.
    private static let margin = 0.01

    private let times: FollowTimes
    private(set) var keys = SampledKeys()
    private(set) var proposal: FollowProposal?
    /// True if the last search has found that the keys arrive at one member only.
    private(set) var seesOneMember = false
    /// The numbers of keys that were new or had moved since the last fit and the last search.
    private var changes = (fit: 0, search: 0)
    private var searchedKeys = 0
    /// True if the clients were known to have a server list at the last search.
    private var wasByKey = false
    private var lastFit = Instant(nanoseconds: .min / 2)
    private var lastSearch = Instant(nanoseconds: .min / 2)
    private var eagerUntil: Instant?
    /// True if a significant share of the latest samples were new keys.
    private var findsNewKeys = false

    init(_ times: FollowTimes) { self.times = times }

    /// True once a search has had enough keys to find any rule with few buckets.
    var hasSearched: Bool { searchedKeys >= 2 * HashFinder.leastKeys }

    /// Returns the number of keys per second that each node should sample.
    func quota(_ cluster: ClusterView, at now: Instant) -> Int {
        let fillsRing = ringCount > 0 && findsNewKeys && keys.count < capacity(cluster)
        return isEager(at: now) || fillsRing ? ClientSample.keyLimit : Self.trickle
    }

    /// Makes the model eager, because the traffic has changed.
    mutating func alert(at now: Instant) { eagerUntil = now.advanced(by: Self.eagerTime) }

    /// Adds a second's samples, and updates the proposal if that is due.
    mutating func add(
        _ round: [ClientObserver.Request], _ names: [NodeID: [String]], _ cluster: ClusterView,
        at now: Instant
    ) {
        if eagerUntil == nil { alert(at: now) }
        var changed = 0
        for request in round where keys.add(request.key, hash: request.hash.value, at: now) {
            changed += 1
        }
        findsNewKeys = changed * 20 >= round.count
        changes = (changes.fit + changed, changes.search + changed)
        keys.trimIfDue(to: capacity(cluster), at: now)
        let pause = isEager(at: now) ? .seconds(3) : times.betweenSearches
        let isDue =
            now >= lastFit.advanced(by: pause) || isEager(at: now) && changes.fit * 2 > keys.count
        guard isDue else { return }
        (lastFit, changes.fit) = (now, 0)
        update(names, cluster, at: now)
    }

    private var ringCount: Int { proposal?.function.rules.count(where: \.isRingLike) ?? 0 }

    private func isEager(at now: Instant) -> Bool { eagerUntil.map { now < $0 } ?? true }

    private func capacity(_ cluster: ClusterView) -> Int {
        let least =
            proposal == nil && !isFirstSearch ? Self.unexplainedKeyLimit : HashFinder.keyLimit
        let members = max(1, cluster.owners.count)
        let wanted = max(least, 128 * members, ringCount * members * Self.ringKeysPerMember)
        return min(Self.keyLimit, wanted)
    }

    /// True until a search has had as many keys as are kept without a rule.
    private var isFirstSearch: Bool { searchedKeys < Self.unexplainedKeyLimit }

    private mutating func update(
        _ names: [NodeID: [String]], _ cluster: ClusterView, at now: Instant
    ) {
        keys.trim(to: capacity(cluster), at: now)
        if keys.dropThoseBeforeNewMember(at: now) { alert(at: now) }
        let steady = keys.steady
        let recent = Array(steady.prefix(HashFinder.keyLimit))
        var functions = [cluster.function, proposal?.function ?? .xxh3]
        var best = Self.best(of: functions, recent, cluster)
        if isSearchDue(best, cluster, at: now) {
            (lastSearch, changes.search, searchedKeys) = (now, 0, keys.count)
            seesOneMember = LabeledKeys(recent).listed.count == 1
            wasByKey = cluster.routing == .byKey
            let found = HashFinder.function(explaining: recent, names: names, isByKey: wasByKey)
            // A proposal that the search cannot confirm in any form was a coincidence or is
            // outdated.
            if found.rules.isEmpty { functions = [cluster.function] }
            // Of two proposals that differ only in their numbers of buckets, the newer wins a tie.
            let previous =
                functions.count > 1 && Self.isResized(found, functions[1])
                ? functions.popLast() : nil
            functions.append(Self.keepingIdleRules(found, of: cluster.function, recent))
            best = Self.best(of: functions + [previous ?? .xxh3], recent, cluster)
        }
        guard let best else {
            proposal = nil
            if !isFirstSearch { eagerUntil = now }
            return
        }
        let fit = steady.count > recent.count ? FunctionFit(best.function, steady) : best
        if best.function != proposal?.function { alert(at: now) }
        proposal = FollowProposal(fit, cluster)
        guard fit.hasDrifted else { return }
        keys.trim(to: keys.count / 2, at: now)
        alert(at: now)
    }

    private func isSearchDue(_ best: FunctionFit?, _ cluster: ClusterView, at now: Instant) -> Bool
    {
        if best == nil, cluster.routing == .byKey, !wasByKey { return true }
        guard changes.search > 0 else { return false }
        if isFirstSearch, keys.count >= 2 * searchedKeys { return true }
        // A function that awaits its crossing may have been found from few keys.
        let isTentative = isEager(at: now) && best?.function != cluster.function
        guard best?.isExplained.trueShare ?? 0 < 1 - Self.margin || seesOneMember || isTentative
        else {
            return false
        }
        let pause = isEager(at: now) ? .seconds(3) : times.betweenSearches
        return now >= lastSearch.advanced(by: pause)
    }

    /// Returns the first function with rules that no later one beats by the margin.
    private static func best(
        of functions: [PositionFunction], _ keys: [SampledKey], _ cluster: ClusterView
    ) -> FunctionFit? {
        var best: (fit: FunctionFit, merit: Double)?
        for (index, function) in functions.enumerated()
        where !function.rules.isEmpty && !functions[..<index].contains(function) {
            let fit = FunctionFit(function, keys)
            let unfollowed = keys.indices.filter { fit.ruleOfKey[$0] == nil }
            let chance =
                Double(unfollowed.count) / Double(max(1, keys.count * cluster.owners.count))
            let bonus = fit.showsOtherServers(owners: cluster.owners.count) ? 2 * margin : 0
            let merit = fit.isExplained.trueShare + chance + bonus
            if merit > (best?.merit ?? -1) + margin { best = (fit, merit) }
        }
        return best?.fit
    }

    private static func isResized(_ one: PositionFunction, _ other: PositionFunction) -> Bool {
        one.rules.elementsEqual(other.rules) {
            $0.hash == $1.hash && $0.prefix == $1.prefix && $0.skip == $1.skip
        }
    }

    /// Adds the table's rules for prefixes whose clients are quiet, so that a crossing keeps them.
    private static func keepingIdleRules(
        _ found: PositionFunction, of table: PositionFunction, _ keys: [SampledKey]
    ) -> PositionFunction {
        guard !found.rules.isEmpty else { return found }
        let idle = table.rules.filter { rule in
            !rule.prefix.isEmpty && !found.rules.contains { $0.prefix == rule.prefix }
                && keys.count { $0.bytes.starts(with: rule.prefix) } < HashFinder.leastKeys
        }
        let rules = (found.rules + idle).prefix(PositionFunction.ruleLimit)
        return PositionFunction(checked: Array(rules))
    }
}
