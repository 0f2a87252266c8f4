// What takes too long for a loop: reading certificates again, and checking passwords.
internal import CLinux
internal import Glibc
internal import Logging
internal import NodeControl
internal import NodeTransport
internal import Synchronization
internal import TLS
internal import TextFiles

/// The worker's answer to a question.
enum AuthAnswer: ClientAnswer {
    /// All files of secrets have been read again.
    case reloaded
    /// The password is that of the account.
    case admitted(Account)
    /// Nobody has that password.
    case notAdmitted
    /// It could not be done.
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

    /// The account that was logged in to.
    var account: Account? { if case .admitted(let account) = self { account } else { nil } }
}

/// A question to the worker.
struct AuthQuestion: Sendable {
    /// The work that it asks for.
    enum Work: Equatable, Sendable {
        /// `refresh_certs`: read all files of secrets again.
        case reload
        /// A login with this name and password.
        case login([UInt8], [UInt8])
    }

    let work: Work
    /// The machine that the question came from, as far as that is known.
    var host: PeerAddress.Host?
}

typealias AuthRequest = PendingAnswer<AuthQuestion, AuthAnswer>

/// A thread of its own, and the questions that wait for it.
final class AuthWorker: Sendable {
    /// Questions that may wait at once.
    ///
    /// So many passwords are checked in some 3 s. Who has logged in before needs no check.
    private static let waitingLimit = 64
    /// Those that may wait for the answer to a question of another: after a restart all of an
    /// application's connections log in at once, by the same password.
    private static let sharingLimit = 16_384

    /// The machines take turns, so that one which tries many passwords keeps nobody else out.
    private struct Queue {
        var requests: [AuthRequest] = []
        /// The question that is being answered.
        var current: AuthQuestion.Work?
        /// Those who ask what another has asked already.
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

        /// Lets a login wait for the answer that another one with that password gets; false where
        /// there is none.
        mutating func share(_ request: AuthRequest) -> Bool {
            guard case .login = request.question.work, sharing.count < sharingLimit,
                current == request.question.work
                    || requests.contains(where: { $0.question.work == request.question.work })
            else { return false }
            sharing.append(request)
            return true
        }

        /// All who share the place of a question that has been answered, or dropped.
        mutating func takeSharing(_ work: AuthQuestion.Work) -> [AuthRequest] {
            guard !sharing.isEmpty else { return [] }
            let taken = sharing.filter { $0.question.work == work }
            sharing.removeAll { $0.question.work == work }
            return taken
        }

        /// Makes room for a question from `host`: the last one goes of whoever has asked most, if
        /// that is somebody else.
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
    /// Rings once for each question.
    private let bell: Bell

    private let inboxes: [LoopInbox]

    /// Makes one that answers the loops of these inboxes.
    init(inboxes: [LoopInbox]) throws(NodeError) {
        self.inboxes = inboxes
        bell = try Bell(isPolled: false, countsRings: true)
    }

    /// Leaves a question; false where too many wait.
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
        if isTaken { bell.ring() }
        for request in dropped {
            request.complete(.failed("too many logins under way"))
            tell(request)
        }
        return isTaken
    }

    /// Lets the loop see that its question has been answered.
    private func tell(_ request: AuthRequest) {
        if let loop = request.loop { inboxes[loop].ring() }
    }

    /// Lets the thread see that the node stops.
    func stop() { bell.ring() }

    /// Starts the thread.
    static func start(_ shared: NodeShared) throws(NodeError) -> pthread_t {
        try NodeThread.start("kiln-security") { shared.authWorker.run(shared) }
    }

    private func run(_ shared: NodeShared) {
        while true {
            bell.wait()
            if shared.isStopping.load(ordering: .relaxed) { return }
            guard let next = waiting.withLock({ $0.next() }) else { continue }
            let answer = answer(next.question.work, shared)
            let sharing = waiting.withLock { waiting in
                waiting.current = nil
                return waiting.takeSharing(next.question.work)
            }
            for request in [next] + sharing {
                request.complete(answer)
                tell(request)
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
            // Others may have logged in by the same meanwhile.
            var account: Account?
            if case .admitted(let known)? = shared.accounts?.judge(name, password) {
                account = known
            } else {
                account = shared.accounts?.check(name, password)
            }
            return account.map { .admitted($0) } ?? .notAdmitted
        }
    }
}

extension NodeShared {
    /// Reads certificates and passwords again; says what was wrong with them, where they stay as
    /// they were.
    func reloadSecrets(_ configuration: NodeConfiguration? = nil) -> String? {
        // Else who has begun earlier, with older settings, could end later.
        reloading.withLock { _ in reload(configuration) }
    }

    private func reload(_ configuration: NodeConfiguration?) -> String? {
        var problems: [String] = []
        func failed(_ part: String, _ error: NodeError) {
            problems.append("\(error)")
            logger.error("reload of the \(part) failed, the former ones stay in use: \(error)")
        }
        do throws(NodeError) {
            if let wanted = configuration?.tls {
                // Who had to show a certificate until now must not be let in without one.
                var next = self.configuration
                next.tls = wanted
                try ProtectedMode.check(next, listeners, nil)
            }
            try tls?.reload(configuration?.tls, at: clock.now)
        } catch { failed("certificates for clients", error) }
        do throws(NodeError) {
            try accounts?.reload()
        } catch { failed("accounts", error) }
        nameUsage()
        do throws(NodeError) {
            try cluster?.keyring.reload()
        } catch { failed("cluster keys", error) }
        do throws(NodeError) {
            // Whether links are encrypted, and by what, is settled when a node starts.
            let wanted = configuration?.cluster
            let isKept = wanted?.linkProof == cluster?.configuration.linkProof
            try cluster?.tls?.reload(isKept ? wanted?.peerTLS : nil)
        } catch { failed("certificates for links", error) }
        warnOfOpenKeys()
        return problems.isEmpty ? nil : problems.joined(separator: "; ")
    }

    /// Says which keys of certificates others may read.
    ///
    /// They are used all the same: memcached does, and volumes of secrets often look like that.
    func warnOfOpenKeys() {
        let files = [
            tls.flatMap { $0.settings.key ?? $0.settings.certificate },
            cluster?.tls?.identity.settings.certificates.map { $0.key ?? $0.certificate },
        ]
        for path in files.compactMap({ $0 }) where TextFile.isOpenToOthers(path) {
            logger.warning("others may read the key of a certificate: chmod 600 \(path)")
        }
    }
}
