// A running node's read-only interface for the rest of the process, used by the admin pages.
// Nothing here accesses a shard or waits for an event loop.
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Synchronization
public import TLS

/// The answer to a query about a node.
public enum NodeAnswer: Equatable, Sendable {
    /// The answer, as JSON.
    case json(String)
    /// The query is invalid; the text explains why.
    case refused(String)
    /// The query cannot be answered now; the text explains why.
    case unavailable(String)
}

/// A closure that formats an answer, so that formatting runs on the caller's thread.
public typealias UnspokenAnswer = @Sendable () -> NodeAnswer

/// A thread-safe view of a running node.
public struct NodeView: Sendable {
    let shared: NodeShared
    /// The address of the node's admin pages.
    let http: NodeAddress
    /// The account of the client that the view is for, if it has logged in.
    var viewer: Account?

    /// The indexes of the event loops that have been stuck for a second or more.
    public var hangingLoops: [Int] { shared.hangingLoops }

    /// The reason why clients should use another node; nil if this node is serving its keys.
    public var reasonNotReady: String? { shared.reasonNotReady }

    /// Returns true if the node has yet to get its share of the keys, and has served for less than
    /// `seconds`.
    public func awaitsShare(seconds: Int) -> Bool {
        let share = shared.cluster?.metrics.withLock { $0.firstShare }
        return share?.isAwaited(seconds: seconds, at: shared.clock.now) ?? false
    }

    /// Returns the host names under which the admin pages may be requested; empty for all.
    ///
    /// Without accounts, only the name protects a loopback address from the machine's browsers.
    public func httpHosts(listeningAt address: String?) -> [String] {
        let isLocal = address.map { PeerAddress(numbers: $0).isOfThisMachine } ?? false
        let names = shared.configuration.httpHosts
        return names.isEmpty && isLocal && !shared.configuration.requiresLogin
            ? ["localhost"] : names
    }

    /// Returns the reason why the view's client may not run a verb, or nil if it may.
    public func objection(to words: [String]) -> String? {
        shared.mayShow(words, to: viewer) ? nil : NodeShared.hiddenNames
    }

    // MARK: Queries

    /// Runs a read-only `kiln` verb, as on the client port.
    ///
    /// - Parameters:
    ///   - words: The verb and its arguments, such as `members`, `ring`, `events`, `hotkeys n=20`,
    ///     `why KEY` or `usage PREFIX`, with keys and prefixes percent-encoded. The verb `overview`
    ///     is available only here.
    ///   - then: Called once, on any thread, unless the node stops first.
    public func ask(_ words: [String], then: @escaping @Sendable (@escaping UnspokenAnswer) -> Void)
    {
        switch (words.first, words.count) {
        case ("overview", 1): askForOverview(then)
        case ("status", 1): askForStatus(then)
        case ("hotkeys", _): askForHotKeys(words.dropFirst(), then)
        case ("why", 2): askWhy(words[1], then)
        case ("usage", 1), ("usage", 2): askForUsage(words.count < 2 ? "" : words[1], then)
        case ("members", 1), ("ring", 1), ("raft", 1), ("events", 1), ("locks", 1),
            ("rebalance", 1):
            guard let cluster = shared.cluster else {
                return then { self.answerStandalone(words[0]) }
            }
            let request = ControlRequest(.verb(words, mayChange: false)) { answer in
                then { NodeAnswer(answer) }
            }
            if !cluster.post(.request(request)) { then { .unavailable(Self.busy) } }
        default:
            then {
                .refused(
                    "overview, status, members, ring, raft, events, locks, rebalance, hotkeys,"
                        + " why and usage are known")
            }
        }
    }

    static let busy = "too many questions, ask again"

    private func askForStatus(_ then: @escaping @Sendable (@escaping UnspokenAnswer) -> Void) {
        let (shared, showsKeys) = (shared, viewer?.readsAll != false)
        let request = HotKeyRequest(.list(StatusFacts.question)) { report in
            then {
                let facts = StatusFacts(shared, report, showsKeys: showsKeys)
                return .json(ClusterStatus(facts).json.description)
            }
        }
        guard shared.gathersReports else {
            return then { .json(ClusterStatus(StatusFacts(shared, nil)).json.description) }
        }
        if !shared.hotKeys.ask(request) { then { .unavailable(Self.busy) } }
    }

    private func askForHotKeys(
        _ words: ArraySlice<String>, _ then: @escaping @Sendable (@escaping UnspokenAnswer) -> Void
    ) {
        guard shared.hotKeys.isOn else { return then { .refused("hot keys are off (--hot-keys)") } }
        let (question, problem) = HotKeyQuestion.read(words)
        guard let question, question.groups.isEmpty else {
            return then { .refused(problem.isEmpty ? "groups are not supported here" : problem) }
        }
        let view = self
        askForReport(.list(question)) { picture in
            guard let picture else { return then { .unavailable(Self.busy) } }
            then {
                .json(HotKeyStream.json(.hotkeys, picture, view.shared, view.reading).description)
            }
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
            return shared.inboxes[0].post(.explain(key) { text in then { .json(text) } })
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

    /// Gets a hot-key report, then has an event loop add each item's size and TTL.
    func askForReport(
        _ subject: HotKeySubject, then: @escaping @Sendable (HotKeyReport?) -> Void
    ) {
        let loop = shared.inboxes[0]
        let request = HotKeyRequest(subject) { loop.post(.describeItems($0, then: then)) }
        if !shared.hotKeys.ask(request) { then(nil) }
    }

    var reading: ClockReading { shared.clock.reading }
}

extension NodeAnswer {
    /// Converts the control thread's answer to a `kiln` subcommand.
    init(_ answer: ControlAnswer) {
        switch answer {
        case .json(let text): self = .json(text)
        case .refused(let reason), .invalid(let reason): self = .refused(reason)
        case .unavailable(let reason), .failed(let reason): self = .unavailable(reason)
        case .flushed, .flushIncomplete, .statistics, .lock:
            preconditionFailure("unexpected answer to a verb: \(answer)")
        }
    }
}

// MARK: Logins

// Access control for the admin pages.

extension NodeView {
    /// True if the admin pages check logins, which they do whenever the node has accounts.
    public var asksForUsers: Bool { shared.accounts != nil }

    /// The forms in which the admin pages may be served on a new connection.
    public struct Transports: Sendable {
        /// True if the client may use HTTP.
        public let allowsPlaintext: Bool
        /// The certificates for HTTPS; nil if the client may not use it.
        public let tls: TLSContext?
    }

    /// Returns the transports for a connection to one of the node's IP addresses.
    ///
    /// Without logins, only client certificates can protect an address that is not loopback.
    public func transports(at address: String?) -> Transports {
        let isLocal = address.map { PeerAddress(numbers: $0).isOfThisMachine } ?? false
        let settings = shared.configuration
        guard !isLocal, !settings.isInsecure, !settings.requiresLogin else {
            return Transports(allowsPlaintext: true, tls: shared.tls?.context(nil))
        }
        // A reload may have dropped the requirement.
        let isChecked = shared.tls?.settings.clientCheck == .require
        return Transports(allowsPlaintext: false, tls: isChecked ? shared.tls?.context(nil) : nil)
    }

    /// Checks an HTTP Basic `Authorization` header (RFC 7617).
    ///
    /// - Parameters:
    ///   - header: The header's value, or nil if it is missing.
    ///   - address: The client's IP address, used to schedule slow password checks fairly.
    ///   - then: Called once, on any thread, with the user's view; nil without the `stats` right.
    public func judge(
        _ header: String?, from address: String?, then: @escaping @Sendable (NodeView?) -> Void
    ) {
        guard let accounts = shared.accounts else { return then(self) }
        if header == nil, shared.transition.allowsAnonymous {
            shared.transition.record(.login, address ?? "unknown", at: shared.clock.reading.second)
            return then(self)
        }
        guard let (name, password) = Self.credentials(header) else { return then(nil) }
        let mayLook: @Sendable (Account?) -> Void = { [shared] account in
            if let account, account.hasOldPassword {
                shared.transition.recordOldPassword(
                    of: account, from: address ?? "unknown", at: shared.clock.reading.second)
            }
            var view = self
            view.viewer = account
            then(account?.rights.contains(.stats) == true ? view : nil)
        }
        switch accounts.checkQuickly(name, password) {
        case .admitted(let account): mayLook(account)
        case .refused: then(nil)
        case .slow:
            let request = AuthRequest(
                AuthQuestion(
                    work: .login(name, password), host: address.flatMap { PeerAddress.host($0) })
            ) { mayLook($0.account) }
            if !shared.authWorker.ask(request) { then(nil) }
        }
    }

    private static func credentials(_ header: String?) -> (name: [UInt8], password: [UInt8])? {
        guard let header, header.count <= 2_048, header.lowercased().hasPrefix("basic ") else {
            return nil
        }
        let code = Array(header.utf8.dropFirst(6))
        var space = [UInt8](repeating: 0, count: code.count)
        let count = space.withUnsafeMutableBytes { Base64.decode(code.span.bytes, into: $0) }
        guard let count, let colon = space[..<count].firstIndex(of: UInt8(ascii: ":")) else {
            return nil
        }
        return (Array(space[..<colon]), Array(space[(colon + 1)..<count]))
    }
}
