// Decides which keys are copied to other nodes. Two thresholds and two delays provide hysteresis,
// so that brief changes in traffic are ignored.

import Primitives

/// A pure state machine that decides from request rates which keys are hot.
///
/// It runs once per 250 ms sub-window. A key is promoted when its load and request rate exceed the
/// thresholds in two of three sub-windows, or at once if its load is very high.
///
/// A key is demoted once it has stayed below 40 % of the thresholds for ten seconds. It must also
/// have been hot for a minimum time, called its residency. The residency doubles each time the key
/// becomes hot again soon after a demotion.
public struct PromotionPolicy: Sendable {
    /// The stage that a tracked key has reached in hot-key detection.
    public enum State: String, Equatable, Sendable {
        /// The key has exceeded the promotion thresholds, but not for long enough to be hot.
        case warm
        /// The key is hot and is copied to other nodes.
        case hot
        /// The key is hot, but is written too often to be copied.
        case writeHot = "write-hot"
        /// The key is hot, but a rule for its prefix forbids copies.
        case never
    }

    /// A decision to change a key's copies.
    public struct Decision: Equatable, Sendable {
        /// The change to make to a key's copies.
        public enum Action: String, Equatable, Sendable {
            case promote
            case demote
            /// The key is not copied, or loses its copies, because it is written too often.
            case holdBack = "hold-back"
        }

        /// The time of the decision, in nanoseconds on the node's clock.
        public var at: Int64
        /// The key's hash.
        public var hash: UInt64
        /// The key's bytes.
        public var key: [UInt8]
        /// The change to make to the key's copies.
        public var action: Action
        /// The number of nodes that should serve the key, including the owner.
        public var copies: Int
        /// A human-readable summary of the metrics behind the decision.
        public var reason: String
    }

    /// A key that the policy tracks.
    public struct Tracked: Equatable, Sendable {
        /// The key's hash.
        public var hash: UInt64
        /// The key's bytes.
        public var key: [UInt8]
        /// The key's current classification, such as warm or hot.
        public var state: State
        /// The time when the key entered this state, in nanoseconds on the node's clock.
        public var since: Int64
        /// The key's load in the last sub-window, as a fraction of an average node's load.
        public var heat = 0.0
        /// The number of nodes that should serve the key, including the owner.
        public var copies = 1
        /// The number of times in a row the key was promoted again soon after losing its copies.
        public var flaps = 0
        /// The number of extra copies that an operator requested by pinning the key, or nil if it
        /// is not pinned.
        public internal(set) var pinned: Int?
        /// One bit for each of the last three sub-windows, set if the key was above the thresholds;
        /// bit 0 is the newest.
        var above: UInt8 = 0
        /// The time when the key fell below the demotion thresholds, or nil if it is above them.
        var coolSince: Int64?
        /// The time when the key was last demoted.
        var demotedAt: Int64?
        /// The time when the key was last seen.
        var seenAt: Int64
        /// The time when the key was last promoted.
        var promotedAt: Int64 = 0
        /// The time when the key's share of writes was last too high for copying; 0 if it never
        /// was.
        var writtenAt: Int64 = 0
        /// The key's recent read and write counts, in which older requests count less.
        var recent = RecentCounts()
    }

    /// The thresholds and delays for promoting and demoting keys.
    public var settings: PromotionSettings
    /// The operator's rules for copying keys by prefix, which do not apply to pinned keys.
    public var rules = PrefixRules()
    /// The pinned keys, sorted by hash.
    public var pins: [Pin] = []
    /// The tracked keys, sorted by hash.
    var tracked: [Tracked] = []
    /// The number of requests per sample in the current sub-window.
    private var period = 1.0

    /// Creates a policy that tracks no keys.
    public init(_ settings: PromotionSettings = PromotionSettings()) {
        self.settings = settings
    }

    /// Returns the tracked state of the key with `hash`, or nil if the key is cold.
    public func state(of hash: UInt64) -> Tracked? {
        let position = position(of: hash)
        guard position < tracked.count, tracked[position].hash == hash else { return nil }
        return tracked[position]
    }

    /// The number of tracked keys.
    public var count: Int { tracked.count }

    /// The keys that should have copies, sorted by hash.
    public var hotKeys: [Tracked] {
        tracked.filter { $0.state == .hot && ($0.copies > 1 || settings.hasNearCaches) }
    }

    /// Evaluates one sub-window's traffic from all event loops, and appends the resulting
    /// promotions and demotions to `decisions`.
    public mutating func step(
        _ summary: HotKeyWindow.Summary, decisions: inout [Decision]
    ) {
        let now = summary.end
        period = summary.samplingPeriod
        let released = applyPins(at: now)
        var present = Set<UInt64>()
        for key in summary.keys where isCandidate(key) {
            present.insert(key.hash)
            evaluate(key, now, &decisions)
        }
        for index in tracked.indices where !present.contains(tracked[index].hash) {
            tracked[index].heat = 0
            tracked[index].above = tracked[index].above << 1 & 0b111
            cool(index, now, &decisions)
        }
        for hash in released { endPin(hash, now, &decisions) }
        prune(now)
    }

    /// Stops tracking the keys for which another node is responsible.
    public mutating func stopTracking(where isOther: ([UInt8]) -> Bool) {
        tracked.removeAll { isOther($0.key) }
    }

    private func isCandidate(_ key: HotKeyWindow.Key) -> Bool {
        heat(of: key) >= settings.promoteHeat * settings.demoteShare
            || state(of: key.hash)?.pinned != nil || rules.rule(for: key.key)?.policy == .always
    }

    /// Returns the key's heat: its share of operations or of bytes, whichever is larger, times the
    /// number of nodes.
    public func heat(of key: HotKeyWindow.Key) -> Double {
        max(key.share, key.byteShare) * Double(settings.nodes)
    }

    /// Returns the number of nodes that should serve a key.
    ///
    /// The result is the larger of two numbers:
    /// - Enough nodes to prevent overload: one, plus one for each quarter of a node's load that the
    ///   key causes.
    /// - The most copies that still save more network hops than they cost.
    public func copies(for key: HotKeyWindow.Key) -> Int {
        let balancing = 1 + (4 * heat(of: key)).rounded(.up)
        let reads = key.rates.reads
        let saving = min(
            reads / settings.readsPerCopy,
            reads / max(settings.readsPerWrite * key.rates.writes, 1e-9))
        return max(1, Int(min(Double(settings.nodes), max(balancing, saving.rounded(.down)))))
    }

    // MARK: One key

    private mutating func evaluate(
        _ key: HotKeyWindow.Key, _ now: Int64, _ decisions: inout [Decision]
    ) {
        let heat = heat(of: key)
        let isAlways = rules.rule(for: key.key)?.policy == .always
        let isAbove = (heat >= settings.promoteHeat || isAlways) && hasRate(key, share: 1)
        guard let index = track(key, now, creating: isAbove) else { return }
        tracked[index].heat = heat
        tracked[index].seenAt = now
        tracked[index].recent.add(key.rates, period)
        tracked[index].above = (tracked[index].above << 1 | (isAbove ? 1 : 0)) & 0b111
        if tracked[index].pinned != nil {
            evaluatePin(index, key, now, &decisions)
        } else if tracked[index].state == .warm {
            let isUrgent = isAbove && (heat >= settings.urgentHeat || isAlways)
            if isUrgent || tracked[index].above.nonzeroBitCount >= 2 {
                promote(index, key, now, &decisions)
            }
        } else if hasRate(key, share: settings.demoteShare) {
            tracked[index].coolSince = nil
            updateHotKey(index, key, now, &decisions)
        } else {
            cool(index, now, &decisions)
        }
    }

    func hasRate(_ key: HotKeyWindow.Key, share: Double) -> Bool {
        key.rates.operations >= settings.promoteOperationsPerSecond * share
            || key.rates.bytes >= settings.promoteBytesPerSecond * share
    }

    private mutating func promote(
        _ index: Int, _ key: HotKeyWindow.Key, _ now: Int64, _ decisions: inout [Decision]
    ) {
        if let demoted = tracked[index].demotedAt {
            let flapped = now - demoted < settings.flapNanoseconds
            tracked[index].flaps = flapped ? tracked[index].flaps + 1 : 0
        }
        tracked[index].since = now
        tracked[index].promotedAt = now
        tracked[index].coolSince = nil
        if let rule = rules.rule(for: key.key), rule.policy == .never {
            tracked[index].state = .never
            tracked[index].copies = 1
            let text = "never copied, by the policy for \(rule.shownPrefix)*: "
            decide(index, .holdBack, now, text + reason(key, index), &decisions)
        } else if isWriteHeavy(index) {
            holdBack(index, key, now, &decisions)
        } else {
            tracked[index].state = .hot
            tracked[index].copies = copies(for: key)
            decide(index, .promote, now, reason(key, index), &decisions)
        }
    }

    /// Returns true if the key's recent share of writes is too high for copies to pay off.
    func isWriteHeavy(_ index: Int) -> Bool {
        tracked[index].recent.exceeds(settings.writeShareLimit)
    }

    /// Marks a key as written too often to be copied, and drops any copies that it has.
    mutating func holdBack(
        _ index: Int, _ key: HotKeyWindow.Key, _ now: Int64, _ decisions: inout [Decision]
    ) {
        // If the key loses its copies to writes again soon after a promotion, count that as
        // flapping.
        if tracked[index].state == .hot {
            let flapped =
                tracked[index].writtenAt > 0
                && now - tracked[index].promotedAt < settings.flapNanoseconds
            tracked[index].flaps = flapped ? tracked[index].flaps + 1 : 0
        }
        tracked[index].state = .writeHot
        tracked[index].since = now
        tracked[index].writtenAt = now
        tracked[index].copies = 1
        decide(index, .holdBack, now, reason(key, index), &decisions)
    }

    /// Returns true if a write-heavy key has had few writes for long enough to be copied again.
    ///
    /// Without this delay, intermittent writes would create and drop copies four times a second.
    mutating func isQuiet(_ index: Int, _ key: HotKeyWindow.Key?, _ now: Int64) -> Bool {
        if key != nil, isWriteHeavy(index) { tracked[index].writtenAt = now }
        return now - tracked[index].writtenAt >= residency(tracked[index])
    }

    /// Updates a hot key, adding copies if its load has risen and dropping them if it is written
    /// too often.
    private mutating func updateHotKey(
        _ index: Int, _ key: HotKeyWindow.Key, _ now: Int64, _ decisions: inout [Decision]
    ) {
        let wanted = copies(for: key)
        if tracked[index].state == .never {
            return
        } else if tracked[index].state == .writeHot {
            guard isQuiet(index, key, now) else { return }
            tracked[index].state = .hot
            tracked[index].since = now
            tracked[index].promotedAt = now
            tracked[index].copies = wanted
            decide(index, .promote, now, reason(key, index), &decisions)
        } else if isWriteHeavy(index) {
            holdBack(index, key, now, &decisions)
        } else if wanted > tracked[index].copies {
            tracked[index].copies = wanted
            decide(index, .promote, now, reason(key, index), &decisions)
        }
    }

    /// Handles a key that is below the demotion thresholds or was not seen in this sub-window.
    private mutating func cool(_ index: Int, _ now: Int64, _ decisions: inout [Decision]) {
        if tracked[index].pinned != nil { return evaluatePin(index, nil, now, &decisions) }
        guard tracked[index].state != .warm else { return }
        let since = tracked[index].coolSince ?? now
        tracked[index].coolSince = since
        guard now - since >= settings.coolNanoseconds,
            now - tracked[index].promotedAt >= residency(tracked[index])
        else { return }
        let hadCopies = tracked[index].state != .never
        tracked[index].state = .warm
        tracked[index].since = now
        tracked[index].above = 0
        tracked[index].copies = 1
        tracked[index].coolSince = nil
        guard hadCopies else { return }
        tracked[index].demotedAt = now
        let text =
            "below \(percent(settings.demoteShare)) of the thresholds for"
            + " \((now - since) / 1_000_000_000) s"
        decide(index, .demote, now, text, &decisions)
    }

    func residency(_ key: Tracked) -> Int64 {
        dampedResidency(
            settings.residencyNanoseconds, flaps: key.flaps,
            longest: settings.longestResidencyNanoseconds)
    }

    func decide(
        _ index: Int, _ action: Decision.Action, _ now: Int64, _ reason: String,
        _ decisions: inout [Decision]
    ) {
        decisions.append(
            Decision(
                at: now, hash: tracked[index].hash, key: tracked[index].key, action: action,
                copies: tracked[index].copies, reason: reason))
    }

    func reason(_ key: HotKeyWindow.Key, _ index: Int) -> String {
        var text =
            "heat \(percent(tracked[index].heat)), \(Int(key.rates.operations)) ops/s,"
            + " \(size(key.rates.bytes))/s, writes \(percent(key.rates.writeShare))"
        if let rule = rules.rule(for: key.key), rule.policy == .always {
            text += ", always copied by the policy for \(rule.shownPrefix)*"
        }
        let flaps = tracked[index].flaps
        if flaps > 0 { text += flaps == 1 ? ", flapped once" : ", flapped \(flaps) times" }
        return text
    }

    /// Formats bytes in the largest unit that leaves at least two digits.
    private func size(_ bytes: Double) -> String {
        for (shift, unit) in [(30, "GiB"), (20, "MiB"), (10, "KiB")] {
            let count = bytes / Double(Int(1) << shift)
            if count >= 10 { return "\(Int(count.rounded())) \(unit)" }
        }
        return "\(Int(bytes)) B"
    }

    private func percent(_ share: Double) -> String {
        let tenths = Int((share * 1000).rounded())
        return "\(tenths / 10).\(tenths % 10) %"
    }

    // MARK: Tracked keys

    func position(of hash: UInt64) -> Int {
        tracked.partitioningIndex { $0.hash >= hash }
    }

    /// Returns the key's index in `tracked`, adding the key if `creating` is true and there is
    /// room.
    private mutating func track(
        _ key: HotKeyWindow.Key, _ now: Int64, creating: Bool
    ) -> Int? {
        let position = position(of: key.hash)
        if position < tracked.count, tracked[position].hash == key.hash { return position }
        guard creating,
            tracked.count < settings.trackedKeys || makeRoom(for: heat(of: key))
        else { return nil }
        let place = self.position(of: key.hash)
        tracked.insert(
            Tracked(hash: key.hash, key: key.key, state: .warm, since: now, seenAt: now),
            at: place)
        return place
    }

    /// Makes room by evicting the least loaded key that is not hot and whose load is below `heat`.
    ///
    /// Ties go to the key that was seen least recently. Without eviction, formerly busy keys could
    /// fill the list and keep out a key that is hot now.
    private mutating func makeRoom(for heat: Double) -> Bool {
        var least: Int?
        for index in tracked.indices
        where tracked[index].state == .warm && tracked[index].heat < heat {
            guard let found = least else {
                least = index
                continue
            }
            let (one, other) = (tracked[index], tracked[found])
            if (one.heat, one.seenAt) < (other.heat, other.seenAt) { least = index }
        }
        guard let least else { return false }
        tracked.remove(at: least)
        return true
    }

    /// Stops tracking keys that are not hot, pinned, recently above the thresholds or recently
    /// demoted.
    private mutating func prune(_ now: Int64) {
        tracked.removeAll { key in
            guard key.state == .warm && key.above == 0 && key.pinned == nil else { return false }
            guard let demoted = key.demotedAt else { return true }
            return now - demoted >= settings.flapNanoseconds
        }
    }
}
