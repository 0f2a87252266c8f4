// Each event loop submits a report four times per second. A dedicated thread merges the reports,
// and hot key queries read the merged result. None of these locks is on the request path.
internal import CLinux
package import Coherence
internal import Glibc
package import HotKeys
package import NodeTransport
package import Placement
package import Primitives
internal import Synchronization

/// Aggregates the event loops' samples into a node's view of its hot keys.
package final class HotKeyAggregator: Sendable {
    /// The state that the merging thread updates and other threads read.
    package struct State: Sendable {
        package var window = HotKeyWindow()
        package var policy = PromotionPolicy()
        package var history = HotKeyHistory()
        package var decisions = DecisionLog()
        /// The number of hot key decisions made so far, by action.
        package var decisionCounts: [PromotionPolicy.Decision.Action: UInt64] = [:]
        /// The traffic that this node served in the last window.
        package var latest = HotKeyWindow.Summary()
        /// The recent traffic as displayed to operators.
        ///
        /// In a cluster it lists the keys that this node owns, with their cluster-wide traffic. All
        /// other fields are the same as in ``latest``.
        package var shown = HotKeyWindow.Summary()
        /// The operations per second that all nodes served in the last window; nil if this node is
        /// not in a cluster's routing table.
        package var clusterOperations: Double?
        var shortages = CopyShortages()
        var subWindows = 0
        /// The traffic reported by other nodes.
        package var cluster = ClusterHeat()
        package var arcs = ArcHeat()
        /// The epoch of the routing table used in the last evaluation.
        package var epoch: UInt64 = 0
    }

    /// The decisions and outgoing messages produced by one merge of the traffic reports.
    package struct Outcome {
        package var decisions: [PromotionPolicy.Decision] = []
        /// Changes of copies that slow nodes caused, which are only reported.
        package var shortages: [PromotionPolicy.Decision] = []
        /// Load reports to send to the owners of the keys that this node served.
        package var reports: [(receiver: NodeID, bytes: [UInt8])] = []
        /// An announcement of this node's hot keys, to send to all other nodes.
        package var announcement: [UInt8]?
        /// This node's hot keys, sorted, if they have changed.
        package var hotKeys: [[UInt8]]?
        /// A change to the replicas of one of this node's arcs.
        package var arc: ArcHeat.Change?
        /// The node's load, to send to the leader.
        package var heat: ArcCensus.Count?
    }

    package let mode: HotKeysMode
    private let settings: SharedClientSettings
    /// The operator's rules for key prefixes.
    private let rules: PrefixRules
    /// The per-process secret that seeds the count-min sketches.
    ///
    /// It is independent of the index's secret and of `nameSecret`, so leaking one does not help an
    /// attacker with the others.
    private let sketchSecret = UInt64.random(in: 0 ... .max)
    private let nameSecret = (UInt64.random(in: 0 ... .max), UInt64.random(in: 0 ... .max))
    private let reports = Mutex<[(loop: Int, report: LoopReport)]>([])
    private let state: Mutex<State>
    private let questions = Mutex(Questions())
    /// Wakes the merging thread when a query or a reply is queued.
    package let wakeup: Wakeup

    /// The maximum number of one event loop's unmerged reports, beyond which its oldest is dropped.
    ///
    /// This is two seconds' worth. A report lists up to 512 keys.
    static let reportLimit = 8
    /// The maximum number of operator queries that are queued or in progress.
    ///
    /// Each takes at most a few milliseconds on the merging thread.
    static let questionLimit = 64
    /// The maximum number of queued replies from other nodes.
    static let accountLimit = 4_096

    /// The queries and replies waiting for the merging thread.
    private struct Questions {
        var waiting: [HotKeyQuery] = []
        /// The number of operator queries not yet answered.
        var open = 0
        var accounts: [(node: NodeID, account: CoherenceMessage.Account)] = []
    }

    package init(
        _ mode: HotKeysMode, rules: [HotKeyRule] = [],
        settings: SharedClientSettings = SharedClientSettings()
    ) throws(NodeError) {
        wakeup = try Wakeup(isPolled: true)
        self.mode = mode
        self.settings = settings
        self.rules = rules.prefixRules
        var first = State()
        first.policy.rules = self.rules
        state = Mutex(first)
    }

    /// True if hot key detection is enabled.
    package var isOn: Bool { mode != .off }

    /// Creates a detector for one event loop, which takes no samples if detection is disabled.
    package func makeDetector(at now: Instant) -> HotKeyDetector {
        var detector = HotKeyDetector(
            secret: sketchSecret, seed: .random(in: 0 ... .max), at: now)
        if !isOn { detector.switchOff() }
        return detector
    }

    /// Returns true if a prefix rule forbids copies of the key.
    package func forbidsCopies(of key: UnsafeRawBufferPointer) -> Bool {
        !rules.rules.isEmpty && rules.rule(for: Array(key))?.policy == .never
    }

    /// Queues an event loop's report for the next merge.
    package func put(_ report: LoopReport, loop: Int) {
        reports.withLock { waiting in
            if waiting.count(where: { $0.loop == loop }) >= Self.reportLimit,
                let oldest = waiting.firstIndex(where: { $0.loop == loop })
            {
                waiting.remove(at: oldest)
            }
            waiting.append((loop, report))
        }
    }

    /// Queues another node's report for the next merge.
    package func put(_ heat: CoherenceMessage.Heat, of node: NodeID) {
        // With detection disabled, nothing would ever consume the report.
        guard isOn else { return }
        state.withLock { $0.cluster.add(heat, of: node) }
    }

    /// Merges the queued reports into a sub-window that ends at `now`.
    ///
    /// - Parameters:
    ///   - now: The end of the sub-window.
    ///   - table: The routing table, or nil on a standalone node.
    ///   - loops: The number of event loops on this node.
    ///   - pins: The pinned keys of the whole cluster.
    ///   - banned: The nodes that currently get no copies from this node.
    ///   - hasGuests: True if guests are connected to this node.
    ///   - guest: This node's ID if it is a guest itself.
    /// - Returns: The decisions made and the messages to send to other nodes.
    package func merge(
        at now: Instant, _ table: RoutingTable?, loops: Int,
        pins: [PromotionPolicy.Pin] = [], banned: [NodeID] = [],
        hasGuests: Bool = false, asGuest guest: NodeID? = nil
    ) -> Outcome {
        let waiting = reports.withLock { waiting in
            defer { waiting = [] }
            return waiting
        }
        return state.withLock { state in
            for (loop, report) in waiting { state.window.add(report, loop: loop) }
            var (latest, window) = state.window.close(at: now)
            // Shared memory reads are reported as an extra event loop, so remove that entry.
            latest.loops = Array(latest.loops.prefix(loops))
            window.loops = Array(window.loops.prefix(loops))
            state.latest = window
            state.shown = window
            state.clusterOperations = nil
            state.subWindows += 1
            var outcome = Outcome()
            if let table, let index = table.ownIndex {
                let own = table.topology.members[index].id
                if table.epoch != state.epoch {
                    // Drop keys that have moved: their new owner evaluates them from its own data.
                    state.policy.stopTracking { !table.owns($0) }
                    state.epoch = table.epoch
                }
                state.policy.pins = pins.filter { table.owns($0.key) }.sorted { $0.hash < $1.hash }
                evaluate(
                    waiting, loops: loops, table, hasGuests: hasGuests, at: now, &state, &outcome)
                // Send reports in observe mode too, because owners need all counts to log their
                // decisions.
                outcome.reports = state.cluster.reports(
                    of: latest, waiting.map(\.report), table, own: own)
                if mode == .on {
                    outcome.announcement = state.cluster.announcement(
                        state.policy, table, own: own, banned: banned)
                    outcome.hotKeys = state.cluster.changedKeys(state.policy)
                    outcome.shortages = Self.shortages(
                        table, owner: index, banned: banned, at: now, &state)
                }
            } else if let guest {
                outcome.reports =
                    table.map { state.cluster.reports(of: latest, [], $0, own: guest) } ?? []
            } else {
                state.policy.step(latest, decisions: &outcome.decisions)
            }
            for decision in outcome.decisions {
                state.decisions.append(decision)
                state.decisionCounts[decision.action, default: 0] += 1
            }
            for shortage in outcome.shortages { state.decisions.append(shortage) }
            if state.subWindows % HotKeyWindow.subWindows == 0 {
                state.history.append(state.shown)
            }
            return outcome
        }
    }

    /// Returns an entry for each hot key that lost copies to a ban, or got them back.
    private static func shortages(
        _ table: RoutingTable, owner: Int, banned: [NodeID], at now: Instant, _ state: inout State
    ) -> [PromotionPolicy.Decision] {
        let (topology, keys) = (table.topology, state.policy.hotKeys)
        let slow = topology.members.filter { $0.weight > 0 && banned.contains($0.id) }
        let others = topology.members.indices.count {
            $0 != owner && topology.members[$0].weight > 0
        }
        return state.shortages.changes(of: keys, slowNodes: slow.map(\.name), at: now.nanoseconds) {
            (min($0.copies - 1, others - slow.count), min($0.copies - 1, others))
        }
    }

    /// Evaluates this node's keys and arcs using their cluster-wide traffic.
    private func evaluate(
        _ waiting: [(loop: Int, report: LoopReport)], loops: Int, _ table: RoutingTable,
        hasGuests: Bool, at now: Instant, _ state: inout State, _ outcome: inout Outcome
    ) {
        let (loopReports, heats) = (Self.joined(waiting), state.cluster.reports.map(\.heat))
        var (judged, shown) = state.cluster.merge(waiting, loops: loops + 1, table, at: now)
        state.clusterOperations = shown.total.operations
        shown.total = state.latest.total
        shown.loops = state.latest.loops
        shown.samplingPeriod = state.latest.samplingPeriod
        state.shown = shown
        state.policy.settings = PromotionSettings(
            nodes: table.topology.members.count { $0.weight > 0 })
        state.policy.settings.hasNearCaches =
            hasGuests || table.topology.members.contains { $0.weight == 0 }
        state.policy.step(judged, decisions: &outcome.decisions)
        outcome.arc = state.arcs.step(
            loopReports, heats, judged, hot: state.policy.hotKeys, table)
        outcome.heat = state.arcs.counted
    }

    /// Pairs each report with the total time covered by all reports from the same event loop.
    ///
    /// Rates are computed over that total, so that a loop that reported twice does not appear twice
    /// as busy.
    package static func joined(
        _ waiting: [(loop: Int, report: LoopReport)]
    ) -> [ArcHeat.Report] {
        var times: [Int: Int64] = [:]
        for (loop, report) in waiting {
            times[loop, default: 0] += max(report.end - report.start, 1)
        }
        return waiting.map { loop, report in
            ArcHeat.Report(report, nanoseconds: times[loop] ?? 1)
        }
    }

    // MARK: Queries

    /// Queues an operator's query for the merging thread, or returns false if too many are pending.
    package func ask(_ request: HotKeyRequest) -> Bool {
        let isTaken = questions.withLock { questions in
            guard questions.open < Self.questionLimit else { return false }
            questions.open += 1
            questions.waiting.append(.request(request))
            return true
        }
        if isTaken { wakeup.ring() }
        return isTaken
    }

    /// Queues another node's query, or drops it if too many are pending.
    ///
    /// The asking node then reports that this node did not answer.
    package func ask(_ inquiry: CoherenceMessage.Inquiry, of node: NodeID) {
        questions.withLock { questions in
            guard questions.waiting.count < 2 * Self.questionLimit else { return }
            questions.waiting.append(.inquiry(inquiry, from: node))
        }
        wakeup.ring()
    }

    /// Queues another node's reply for the merging thread.
    package func enqueueReply(_ account: CoherenceMessage.Account, of node: NodeID) {
        questions.withLock { questions in
            guard questions.accounts.count < Self.accountLimit else { return }
            questions.accounts.append((node, account))
        }
        wakeup.ring()
    }

    /// Removes and returns the oldest queued query.
    package func nextQuestion() -> HotKeyQuery? {
        questions.withLock { $0.waiting.isEmpty ? nil : $0.waiting.removeFirst() }
    }

    /// Removes and returns all queued replies.
    package func takeAccounts() -> [(node: NodeID, account: CoherenceMessage.Account)] {
        questions.withLock { questions in
            defer { questions.accounts = [] }
            return questions.accounts
        }
    }

    /// Records that an operator's query was answered, which frees its slot.
    package func close() {
        questions.withLock { $0.open -= 1 }
    }

    /// Calls `body` with a copy-on-write snapshot of the state, without holding the lock.
    ///
    /// The snapshot lives until the lock is taken again. That orders the reads before the next
    /// change in place for ThreadSanitizer too, which does not see reference counts.
    package func read<Result>(_ body: (State) -> Result) -> Result {
        let snapshot = state.withLock { $0 }
        defer { state.withLock { _ in withExtendedLifetime(snapshot) {} } }
        return body(snapshot)
    }

    // MARK: Key names

    /// True if keys are shown as keyed hashes.
    package var redactsKeys: Bool { settings.current.redactsKeys }

    /// Returns a key's display name, or a keyed hash if keys are redacted.
    ///
    /// In a display name, `%` and all bytes outside printable ASCII are escaped as `%XX`.
    package func name(_ key: [UInt8]) -> String {
        redactsKeys ? pseudonym(key) : percentEncoded(key)
    }

    /// Returns a pseudonym for a key that is stable for the lifetime of the process.
    ///
    /// It uses SipHash with a secret key. The public placement hash would let an attacker find key
    /// names by guessing.
    private func pseudonym(_ key: [UInt8]) -> String {
        var hasher = Hasher()
        // Add our own secret, since SWIFT_DETERMINISTIC_HASHING makes Swift's seed constant.
        hasher.combine(nameSecret.0)
        hasher.combine(nameSecret.1)
        key.withUnsafeBytes { hasher.combine(bytes: $0) }
        let digits = String(UInt64(bitPattern: Int64(hasher.finalize())), radix: 16)
        return "#" + String(repeating: "0", count: 16 - digits.count) + digits
    }
}
