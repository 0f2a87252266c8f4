// Answers hot-key queries from clients and from other nodes. A client's query is also sent to the
// other nodes, and their replies are combined.
internal import Coherence
internal import Glibc
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Synchronization

/// Answers requests about hot keys on the hot-key thread.
struct HotKeyAnswering {
    private let shared: NodeShared
    private var gatherings = ScatterGather()

    init(_ shared: NodeShared) {
        self.shared = shared
    }

    /// Answers hot-key queries until it is time to merge the event loops' next reports.
    ///
    /// `due` is evaluated again after every wakeup.
    mutating func run(until due: @autoclosure () -> Int64) {
        while case let now = shared.clock.now, case let left = due() - now.nanoseconds, left > 0 {
            for (node, account) in shared.hotKeys.takeAccounts() {
                gatherings.recordReply(account, of: node)
            }
            for (request, accounts) in gatherings.takeFinished(at: now) {
                complete(request, accounts)
            }
            if let query = shared.hotKeys.nextQuestion() {
                answer(query, at: now)
            } else {
                let patience = gatherings.deadline.map { max(0, $0 - now.nanoseconds) } ?? left
                wait(min(left, patience))
            }
        }
    }

    private mutating func answer(_ query: HotKeyQuery, at now: Instant) {
        switch query {
        case .request(let request): begin(request, at: now)
        case .inquiry(let inquiry, let node):
            guard let cluster = shared.cluster else { return }
            guard inquiry.key.isEmpty || inquiry.usagePrefix != nil else {
                return shared.inboxes[0].post(.tellWhy(inquiry, to: node))
            }
            let answer = account(of: inquiry, at: now)
            guard inquiry.usagePrefix == nil else {
                let bytes = CoherenceMessage(sender: cluster.member.id, body: .account(answer))
                    .protobuf
                return shared.inboxes[0].post(.send([(node, bytes)]))
            }
            shared.inboxes[0].post(.tellAccount(answer, to: node))
        }
    }

    private func account(
        of inquiry: CoherenceMessage.Inquiry, at now: Instant
    ) -> CoherenceMessage.Account {
        if let prefix = inquiry.usagePrefix {
            var account = CoherenceMessage.Account(number: inquiry.number)
            account.usage = shared.usage.usage(under: prefix, at: now)
            account.fit()
            return account
        }
        var account = shared.hotKeys.read {
            $0.account(of: inquiry, at: now, originSeconds: shared.clock.originSeconds)
        }
        shared.addNearRates(to: &account.load)
        return account
    }

    private mutating func begin(_ request: HotKeyRequest, at now: Instant) {
        let inquiry = request.question.inquiry(number: gatherings.takeNumber())
        guard let cluster = shared.cluster, let table = cluster.table.withLock({ $0 }) else {
            return complete(request, [(nil, account(of: inquiry, at: now))])
        }
        let own = cluster.member.id
        guard cluster.guest == nil else {
            return complete(request, [(own, account(of: inquiry, at: now))])
        }
        var accounts: [(node: NodeID?, account: CoherenceMessage.Account?)]
        switch request.question {
        case .key(_, let owner): accounts = [(owner, nil)]
        case .list, .usage:
            accounts = [(own, account(of: inquiry, at: now))]
            accounts += table.topology.members.filter { $0.id != own }.map { ($0.id, nil) }
        }
        let message = CoherenceMessage(sender: own, body: .inquiry(inquiry)).protobuf
        let payloads = accounts.compactMap { asked in
            asked.node.flatMap { $0 == own ? nil : (receiver: $0, bytes: message) }
        }
        if !payloads.isEmpty { shared.inboxes[0].post(.send(payloads)) }
        if case .list = request.question {
            accounts += cluster.guests.all.map { guest in
                var account = CoherenceMessage.Account(number: inquiry.number)
                account.load = guest.load
                return (guest.id, account)
            }
        }
        gatherings.begin(request, number: inquiry.number, accounts, at: now)
    }

    private func complete(
        _ request: HotKeyRequest,
        _ accounts: [(node: NodeID?, account: CoherenceMessage.Account?)]
    ) {
        switch request.question {
        case .list(let question):
            // Compute this here, so that it does not hold up the event loop that replies.
            if question.isForStatus, let topology = shared.topology {
                shared.health.worstLoss(in: topology)
            }
            request.complete(
                HotKeyReport(accounts, question) { shared.hotKeys.name($0) })
        case .key(_, let owner):
            request.complete(HotKeyReport(owner: owner, accounts.first?.account?.text))
        case .usage(let prefix):
            let text = UsageAnswer.json(prefix, accounts, shared).description
            request.complete(HotKeyReport(text: Array(text.utf8)))
        }
        shared.hotKeys.close()
        if let loop = request.loop { shared.inboxes[loop].ring() }
    }

    /// Sleeps until woken, or for at most `nanoseconds` rounded up to milliseconds.
    private func wait(_ nanoseconds: Int64) {
        var waiting = pollfd(
            fd: shared.hotKeys.wakeup.descriptor, events: Int16(POLLIN), revents: 0)
        guard poll(&waiting, 1, Int32((nanoseconds + 999_999) / 1_000_000)) > 0 else { return }
        shared.hotKeys.wakeup.wait()
    }
}
