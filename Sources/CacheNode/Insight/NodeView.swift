// What a running node shows to the rest of its process: the admin pages are made of it. Nothing
// here goes into a shard or waits for a loop.
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Synchronization

/// The answer to a question about a node.
public enum NodeAnswer: Equatable, Sendable {
    /// The answer, as JSON.
    case json(String)
    /// The question is not one that is answered; says what is.
    case refused(String)
    /// Nobody can tell at the moment; says why.
    case unavailable(String)
}

/// An answer still to be put into words: that is the asker's work, not that of the thread that has
/// found it.
public typealias UnspokenAnswer = @Sendable () -> NodeAnswer

/// A window into a running node, for any thread.
public struct NodeView: Sendable {
    let shared: NodeShared
    /// The address of its admin pages.
    let http: NodeAddress

    /// True if the node takes part in a cluster.
    public var isClustered: Bool { shared.cluster != nil }

    /// The loops that have not ended a turn for a second, by number; a node with any is ill.
    public var hangingLoops: [Int] {
        let now = shared.clock.now.nanoseconds
        return shared.counters.indices.filter { number in
            let last = Int64(bitPattern: shared.counters[number][.lastTurn])
            // 0: it has only just begun.
            return last != 0 && now - last >= LoopUpkeep.hangNanoseconds
        }
    }

    /// The reason why clients should be sent elsewhere; nil if the node serves what it owns.
    public var reasonNotReady: String? {
        if shared.isLeaving.load(ordering: .relaxed) { return "the node is stopping" }
        let hanging = hangingLoops
        guard hanging.isEmpty else { return "event loops hang: \(hanging)" }
        guard let cluster = shared.cluster else { return nil }
        guard cluster.table.withLock({ $0 != nil }) else {
            return "the node belongs to no cluster yet"
        }
        guard cluster.lease.end <= shared.clock.now else { return nil }
        // Clients are told the same words: a search for them finds the cause here.
        let reason = cluster.figures.withLock { $0.voters.whyNothingIsServed }
        return "\(reason); its clients are told \"no serve lease\""
    }

    // MARK: Questions

    /// Asks what `kiln` and these words ask on the client port, as far as it changes nothing.
    ///
    /// - Parameters:
    ///   - words: The verb and its arguments: `members`, `ring`, `events`, `hotkeys n=20`,
    ///     `why KEY` with the key percent-encoded, `usage PREFIX` likewise; or `overview`, for what
    ///     only this way tells.
    ///   - then: Told once, on any thread; never where the node stops meanwhile.
    public func ask(_ words: [String], then: @escaping @Sendable (@escaping UnspokenAnswer) -> Void)
    {
        switch (words.first, words.count) {
        case ("overview", 1): askForOverview(then)
        case ("hotkeys", _): askForHotKeys(words.dropFirst(), then)
        case ("why", 2): askWhy(words[1], then)
        case ("usage", 1), ("usage", 2): askForUsage(words.count < 2 ? "" : words[1], then)
        case ("members", 1), ("ring", 1), ("raft", 1), ("events", 1), ("locks", 1),
            ("rebalance", 1):
            guard let cluster = shared.cluster else { return then { self.answerAlone(words[0]) } }
            let request = ControlRequest(.verb(words, mayChange: false)) { answer in
                then { NodeAnswer(answer) }
            }
            if !cluster.post(.request(request)) { then { .unavailable(Self.busy) } }
        default:
            then {
                .refused(
                    "overview, members, ring, raft, events, locks, rebalance, hotkeys, why and"
                        + " usage are known")
            }
        }
    }

    static let busy = "too many questions, ask again"

    private func askForHotKeys(
        _ words: ArraySlice<String>, _ then: @escaping @Sendable (@escaping UnspokenAnswer) -> Void
    ) {
        guard shared.hotKeys.isOn else { return then { .refused("hot keys are off (--hot-keys)") } }
        let (question, problem) = HotKeyQuestion.read(words)
        guard let question, question.groups.isEmpty else {
            return then { .refused(problem.isEmpty ? "groups are not known here" : problem) }
        }
        let view = self
        askForPicture(.list(question)) { picture in
            guard let picture else { return then { .unavailable(Self.busy) } }
            then { .json(HotKeyStream.json(.hotkeys, picture, view.shared, view.reading).closed) }
        }
    }

    private func askWhy(
        _ word: String, _ then: @escaping @Sendable (@escaping UnspokenAnswer) -> Void
    ) {
        guard shared.hotKeys.isOn else { return then { .refused("hot keys are off (--hot-keys)") } }
        guard let key = NodeVerb.key(word) else {
            return then { .refused("a key of 1 through 250 bytes, percent-encoded") }
        }
        let shared = shared
        guard let owner = shared.otherOwner(of: key) else {
            return then { .json(WhyAnswer.json(key, shared.hotKeys.current, shared).closed) }
        }
        let request = HotKeyRequest(.key(key, owner: owner)) { picture in
            then {
                guard let text = picture.text else {
                    return .unavailable(
                        "the key's owner, \(shared.clientName(of: owner)), is silent")
                }
                return .json(String(decoding: text, as: UTF8.self))
            }
        }
        if !shared.hotKeys.ask(request) { then { .unavailable(Self.busy) } }
    }

    private func askForUsage(
        _ word: String, _ then: @escaping @Sendable (@escaping UnspokenAnswer) -> Void
    ) {
        if let problem = shared.whyUsageIsUnknown { return then { .refused(problem) } }
        guard let prefix = UsageAnswer.prefix(word) else {
            return then { .refused("a prefix of at most 250 bytes, percent-encoded") }
        }
        let request = HotKeyRequest(.usage(prefix)) { picture in
            let text = String(decoding: picture.text ?? [], as: UTF8.self)
            then { .json(text) }
        }
        if !shared.hotKeys.ask(request) { then { .unavailable(Self.busy) } }
    }

    /// Asks the merging thread for hot keys, and then a loop for what their items look like.
    func askForPicture(
        _ subject: HotKeySubject, then: @escaping @Sendable (HotKeyReport?) -> Void
    ) {
        let loop = shared.inboxes[0]
        let request = HotKeyRequest(subject) { loop.post(.describeItems($0, then: then)) }
        if !shared.hotKeys.ask(request) { then(nil) }
    }

    var reading: ClockReading { shared.clock.reading }
}

extension NodeAnswer {
    /// Shows what the control thread has answered to a verb.
    init(_ answer: ControlAnswer) {
        switch answer {
        case .json(let text): self = .json(text)
        case .refused(let reason): self = .refused(reason)
        case .unavailable(let reason), .failed(let reason): self = .unavailable(reason)
        case .flushed, .flushIncomplete, .statistics, .lock, .badLock:
            preconditionFailure("no verb is answered by \(answer)")
        }
    }
}
