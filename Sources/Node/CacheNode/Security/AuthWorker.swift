// Work that is too slow for an event loop: reloading certificates and checking passwords.
internal import CLinux
internal import Glibc
internal import Logging
internal import NodeControl
internal import NodeTransport
internal import Synchronization
internal import TLS
internal import TextFiles

/// The auth worker's answer to a request.
enum AuthAnswer: ClientAnswer {
    /// All certificate, key and account files were reloaded.
    case reloaded
    /// The login succeeded for this account.
    case admitted(Account)
    /// The user name or password is wrong.
    case notAdmitted
    /// The request failed for the given reason.
    case failed(String)

    var text: String {
        switch self {
        case .reloaded: "OK\r\n"
        case .admitted: "STORED\r\n"
        case .notAdmitted: "CLIENT_ERROR authentication failure\r\n"
        case .failed(let reason): "SERVER_ERROR \(reason)\r\n"
        }
    }

    var isSuccess: Bool {
        switch self {
        case .reloaded, .admitted: true
        case .notAdmitted, .failed: false
        }
    }

    /// The account, if this is a successful login.
    var account: Account? { if case .admitted(let account) = self { account } else { nil } }
}

/// A request to the auth worker.
struct AuthQuestion: Sendable {
    /// The work to be done.
    enum Work: Equatable, Sendable {
        /// Reload all certificate, key and account files (`refresh_certs`).
        case reload
        /// Check a login with this name and password.
        case login([UInt8], [UInt8])
    }

    let work: Work
    /// The host that the request came from, if known.
    var host: PeerAddress.Host?
}

typealias AuthRequest = PendingAnswer<AuthQuestion, AuthAnswer>

/// The thread that checks passwords and reloads secrets, with its request queue.
final class AuthWorker: Sendable {
    /// The maximum number of queued requests.
    ///
    /// A full queue of password checks takes about 3 s to process. Cached logins skip the queue.
    private static let waitingLimit = 64
    /// The maximum number of logins that can wait for the result of an identical login.
    ///
    /// The limit is high because, after a restart, all of an application's connections log in at
    /// once with the same password.
    private static let sharingLimit = 16_384

    /// A queue that alternates between hosts, so that one host guessing passwords cannot starve
    /// others.
    private struct Queue {
        var requests: [AuthRequest] = []
        /// The request being processed.
        var current: AuthQuestion.Work?
        /// The logins that wait for the result of an identical one.
        var sharing: [AuthRequest] = []
        var lastHost: PeerAddress.Host?

        mutating func next() -> AuthRequest? {
            guard !requests.isEmpty else { return nil }
            let next = requests.remove(
                at: requests.firstIndex { $0.question.host != lastHost } ?? 0)
            lastHost = next.question.host
            current = next.question.work
            return next
        }

        /// Lets a login share the result of an identical pending one; returns false if it cannot.
        mutating func share(_ request: AuthRequest) -> Bool {
            guard case .login = request.question.work, sharing.count < sharingLimit,
                current == request.question.work
                    || requests.contains(where: { $0.question.work == request.question.work })
            else { return false }
            sharing.append(request)
            return true
        }

        /// Removes and returns the logins that were waiting for the result of an identical request.
        mutating func takeSharing(_ work: AuthQuestion.Work) -> [AuthRequest] {
            guard !sharing.isEmpty else { return [] }
            let taken = sharing.filter { $0.question.work == work }
            sharing.removeAll { $0.question.work == work }
            return taken
        }

        /// Drops the newest request of the host with the most queued requests, to make room for
        /// `host`.
        ///
        /// Nothing is dropped unless that host has at least two more requests queued than `host`.
        mutating func makeRoom(for host: PeerAddress.Host?) -> AuthRequest? {
            var counts: [PeerAddress.Host?: Int] = [:]
            for request in requests { counts[request.question.host, default: 0] += 1 }
            let most = counts.values.max() ?? 0
            guard most > counts[host, default: 0] + 1,
                let place = requests.lastIndex(where: { counts[$0.question.host] == most })
            else { return nil }
            return requests.remove(at: place)
        }
    }

    private let waiting = Mutex(Queue())
    /// Wakes the thread once per request.
    private let wakeup: Wakeup

    private let inboxes: [LoopInbox]

    /// Creates a worker that answers the loops with these inboxes.
    init(inboxes: [LoopInbox]) throws(NodeError) {
        self.inboxes = inboxes
        wakeup = try Wakeup(isPolled: false, countsRings: true)
    }

    /// Queues a request; returns false if the queue is full.
    func ask(_ request: AuthRequest) -> Bool {
        var dropped: [AuthRequest] = []
        let isTaken = waiting.withLock { waiting in
            if waiting.share(request) { return true }
            if waiting.requests.count >= Self.waitingLimit {
                guard let last = waiting.makeRoom(for: request.question.host) else { return false }
                dropped = [last] + waiting.takeSharing(last.question.work)
            }
            waiting.requests.append(request)
            return true
        }
        if isTaken { wakeup.ring() }
        for request in dropped {
            request.complete(.failed("too many logins under way"))
            wakeLoop(request)
        }
        return isTaken
    }

    /// Wakes the loop whose request has been answered.
    private func wakeLoop(_ request: AuthRequest) {
        if let loop = request.loop { inboxes[loop].ring() }
    }

    /// Wakes the thread so that it notices the node is stopping.
    func stop() { wakeup.ring() }

    /// Starts the thread.
    static func start(_ shared: NodeShared) throws(NodeError) -> pthread_t {
        try NodeThread.start("kiln-security") { shared.authWorker.run(shared) }
    }

    private func run(_ shared: NodeShared) {
        while true {
            wakeup.wait()
            if shared.isStopping.load(ordering: .relaxed) { return }
            guard let next = waiting.withLock({ $0.next() }) else { continue }
            let answer = answer(next.question.work, shared)
            let sharing = waiting.withLock { waiting in
                waiting.current = nil
                return waiting.takeSharing(next.question.work)
            }
            for request in [next] + sharing {
                request.complete(answer)
                wakeLoop(request)
            }
        }
    }

    private func answer(
        _ work: AuthQuestion.Work, _ shared: NodeShared
    ) -> AuthAnswer {
        switch work {
        case .reload:
            return shared.reloadSecrets().map { .failed($0) } ?? .reloaded
        case .login(let name, let password):
            // An identical login may have been cached in the meantime.
            switch shared.accounts?.checkQuickly(name, password) {
            case .admitted(let known): return .admitted(known)
            case .refused, nil: return .notAdmitted
            case .slow:
                return shared.accounts?.check(name, password).map { .admitted($0) } ?? .notAdmitted
            }
        }
    }
}

extension NodeShared {
    /// Reloads certificates, accounts and keys, keeping the previous values of any that fail to
    /// load.
    ///
    /// - Returns: A description of the failures, or nil if there were none.
    func reloadSecrets(_ configuration: NodeConfiguration? = nil) -> String? {
        // The event loops apply new accounts in their next tick.
        defer { noteWork() }
        // Serialize reloads, or an earlier one with stale settings could finish last.
        return reloading.withLock { _ in reload(configuration) }
    }

    func reloadCredentials() {
        reloading.withLock { _ in
            do throws(NodeError) {
                try cluster?.guest?.reload()
                SettingsFiles.shared.finishReload(isApplied: true)
                logger.notice("read the password and certificates again after a refusal")
            } catch {
                SettingsFiles.shared.finishReload(isApplied: false)
                logger.error("keeping the refused password and certificates: \(error)")
            }
        }
    }

    private func reload(_ configuration: NodeConfiguration?) -> String? {
        var problems: [String] = []
        func reload(_ part: String, _ body: () throws(NodeError) -> Void) {
            do throws(NodeError) {
                try body()
                SettingsFiles.shared.finishReload(isApplied: true)
            } catch {
                SettingsFiles.shared.finishReload(isApplied: false)
                problems.append("\(error)")
                logger.error("reloading the \(part) failed; keeping the previous ones: \(error)")
            }
        }
        if let configuration, !transition.adopt(configuration, started: self.configuration) {
            logger.error("keeping the mode require: without --insecure, prefer needs a restart")
        }
        reload("client-port certificates") { () throws(NodeError) in
            if let wanted = configuration?.tls {
                // A reload must not drop a certificate requirement and leave a port unprotected.
                var next = self.configuration
                next.tls = wanted
                try ProtectedMode.check(next, listeners, nil)
            }
            try tls?.reload(configuration?.tls, at: clock.now)
        }
        reload("near node's credentials") { () throws(NodeError) in try cluster?.guest?.reload() }
        reload("accounts") { () throws(NodeError) in try accounts?.reload() }
        registerUsagePrefixes()
        reload("cluster keys") { () throws(NodeError) in try cluster?.keyring.reload() }
        reload("peer certificates") { () throws(NodeError) in
            // Ignore the new TLS settings if they would change how links are secured, which needs a
            // restart.
            let wanted = configuration?.cluster
            let isKept = wanted?.linkProof == cluster?.configuration.linkProof
            try cluster?.tls?.reload(isKept ? wanted?.peerTLS : nil)
        }
        warnOfOpenKeys()
        return problems.isEmpty ? nil : problems.joined(separator: "; ")
    }

    /// Warns if the cluster key is optional, and about private keys that other users can read.
    ///
    /// This is not an error, because memcached accepts such files and mounted secrets are often
    /// world-readable.
    func warnOfOpenKeys() {
        if cluster?.keyring.admitsKeyless == true {
            logger.warning("nodes without the cluster key can join while --peer-tls-mode is open")
        }
        let files = [
            tls.flatMap { $0.settings.key ?? $0.settings.certificate },
            cluster?.tls?.identity.settings.certificates.map { $0.key ?? $0.certificate },
        ]
        for path in files.compactMap({ $0 }) where TextFile.isOpenToOthers(path) {
            logger.warning("other users can read a TLS private key; run chmod 600 \(path)")
        }
    }
}
