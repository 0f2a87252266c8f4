// Builds one node's hot key report, and combines the reports of all nodes.
package import Coherence
package import HotKeys
package import Primitives

extension HotKeyAggregator.State {
    /// Returns this node's reply to a hot key inquiry.
    ///
    /// Item counts and sizes are left out, because only an event loop may access the shards.
    package func account(
        of inquiry: CoherenceMessage.Inquiry, at now: Instant, originSeconds: Int64
    ) -> CoherenceMessage.Account {
        var question = HotKeyQuestion()
        question.count = min(inquiry.count, CoherenceMessage.accountKeyLimit)
        let orders = HotKeyQuestion.Order.allCases
        question.order = orders[Int(inquiry.order % UInt64(orders.count))]
        let summary =
            inquiry.historySeconds > 0
            ? history.summary(
                of: Int64(min(inquiry.historySeconds, HotKeyHistory.seconds)) * 1_000_000_000,
                before: now) : shown
        var account = CoherenceMessage.Account(number: inquiry.number)
        account.load.milliseconds = summary.milliseconds
        account.load.operations = summary.total.operations
        account.load.bytes = summary.total.bytes
        account.load.hits = summary.total.hits
        account.load.misses = summary.total.misses
        account.load.samplingPeriod = summary.samplingPeriod
        account.load.loops = Array(summary.loops.prefix(64))
        account.keys = HotKeyRow.rows(withPinned(summary), question) { _ in "" }
            .compactMap(\.key).map { describe($0, originSeconds) }
        account.decisions = decisions.latest(HotKeyReport.shownDecisions)
            .map { CoherenceMessage.Decision($0, originSeconds: originSeconds) }
        return account
    }

    /// Adds pinned keys to the summary, so that they are listed even without traffic.
    private func withPinned(_ summary: HotKeyWindow.Summary) -> HotKeyWindow.Summary {
        guard !policy.pins.isEmpty else { return summary }
        var summary = summary
        let listed = Set(summary.keys.map(\.hash))
        for pin in policy.pins where !listed.contains(pin.hash) {
            summary.keys.append(
                HotKeyWindow.Key(
                    hash: pin.hash, key: pin.key, rates: KeyCounts(), share: 0, byteShare: 0,
                    firstSeen: summary.end))
        }
        return summary
    }

    private func describe(
        _ key: HotKeyWindow.Key, _ originSeconds: Int64
    ) -> CoherenceMessage.Account.Key {
        let tracked = policy.state(of: key.hash)
        var told = CoherenceMessage.Account.Key(key.key)
        told.reads = key.rates.reads
        told.writes = key.rates.writes
        told.hits = key.rates.hits
        told.lockFreeHits = key.rates.lockFreeHits
        told.misses = key.rates.misses
        told.bytes = key.rates.bytes
        told.error = key.rates.error
        told.clients = key.rates.clients
        told.state = tracked?.state.rawValue ?? "seen"
        // For a key that the policy does not track, use the time it was first listed.
        told.since = originSeconds + (tracked?.since ?? key.firstSeen) / 1_000_000_000
        told.isPinned = tracked?.pinned != nil
        told.holders = Array(
            cluster.holders(of: key.hash).prefix(CoherenceMessage.accountHolderLimit))
        return told
    }
}

extension CoherenceMessage.Decision {
    /// Converts a policy decision to its wire form.
    package init(_ decision: PromotionPolicy.Decision, originSeconds: Int64) {
        self.init(
            unixSeconds: originSeconds + decision.at / 1_000_000_000, key: decision.key,
            action: decision.action.rawValue, copies: decision.copies, reason: decision.reason)
    }
}

extension CoherenceMessage.Account.Key {
    /// The fraction of the key's reads that holders served instead of the owner.
    package var benefit: Double {
        let taken = holders.reduce(0) { $0 + $1.reads }
        return reads > 0 ? min(1, taken / reads) : 0
    }

    /// The approximate encoded size in bytes.
    var wireBytes: Int { key.count + state.utf8.count + 119 + 24 * holders.count }
}

extension CoherenceMessage.Account {
    /// The maximum encoded size of the keys in one reply.
    ///
    /// It is chosen so that the reply stays below 65 KiB, the frame limit of a node run with `-I
    /// 1k`. It fits about 110 keys of maximum length, or three times as many typical keys.
    private static let keyBytesLimit = 44 << 10

    /// Truncates the lists of keys and prefixes so that the message stays within the size limit.
    package mutating func fit() {
        var bytes = 0
        let room = keys.firstIndex { key in
            bytes += key.wireBytes
            return bytes > Self.keyBytesLimit
        }
        if let room { keys.removeSubrange(room...) }
        bytes = 0
        let end = usage.firstIndex { part in
            bytes += part.prefix.count + 48
            return bytes > Self.keyBytesLimit
        }
        if let end { usage.removeSubrange(end...) }
    }
}

/// The reply to a hot key query, which the event loop completes with data from the shards.
package struct HotKeyReport: Sendable {
    /// The number of recent decisions included in a reply.
    package static let shownDecisions = 20

    /// A queried node and the load that it reported.
    package struct Node: Sendable {
        /// The node's ID, or nil on a standalone node.
        package var id: NodeID?
        /// The node's load, or nil if it did not reply in time.
        package var load: CoherenceMessage.Load?
    }

    /// The total traffic rates; per-key rates are in ``rows``.
    package var summary = HotKeyWindow.Summary()
    package var rows: [HotKeyRow] = []
    /// The nodes that were asked, starting with this node.
    package var nodes: [Node] = []
    /// The most recent decisions of all nodes, newest first.
    package var events: [CoherenceMessage.Decision] = []
    /// A preformatted reply, such as the owner's report on a single key.
    package var text: [UInt8]?

    /// The nodes that did not reply in time.
    package var silent: [NodeID] { nodes.compactMap { $0.load == nil ? $0.id : nil } }

    /// Combines the replies of all queried nodes, where nil means that a node did not reply.
    package init(
        _ accounts: [(node: NodeID?, account: CoherenceMessage.Account?)],
        _ question: HotKeyQuestion, name: ([UInt8]) -> String
    ) {
        var known: [UInt64: (owner: NodeID?, key: CoherenceMessage.Account.Key)] = [:]
        for (node, account) in accounts {
            nodes.append(Node(id: node, load: account?.load))
            guard let account else { continue }
            add(account.load)
            events += account.decisions
            for key in account.keys {
                let hash = KeyHash(of: key.key.span.bytes).value
                // During a hand-off two nodes may report the same key, so use the report with more
                // reads.
                if let other = known[hash], other.key.reads >= key.reads { continue }
                known[hash] = (node, key)
            }
        }
        let total = max(summary.total.operations, 1e-9)
        for (hash, (_, key)) in known {
            var rates = KeyCounts()
            (rates.reads, rates.writes) = (key.reads, key.writes)
            (rates.hits, rates.misses) = (key.hits, key.misses)
            rates.lockFreeHits = key.lockFreeHits
            (rates.bytes, rates.error, rates.clients) = (key.bytes, key.error, key.clients)
            summary.keys.append(
                HotKeyWindow.Key(
                    hash: hash, key: key.key, rates: rates,
                    share: min(1, rates.operations / total), byteShare: 0, firstSeen: 0))
        }
        summary.keys.sort {
            $0.rates.operations != $1.rates.operations
                ? $0.rates.operations > $1.rates.operations : $0.hash < $1.hash
        }
        rows = HotKeyRow.rows(summary, question) { name($0.key) }
        for index in rows.indices {
            guard let found = rows[index].key.flatMap({ known[$0.hash] }) else { continue }
            (rows[index].owner, rows[index].facts) = (found.owner, found.key)
        }
        summary.keys = []
        events.sort { $0.unixSeconds > $1.unixSeconds }
        events = Array(events.prefix(HotKeyReport.shownDecisions))
    }

    /// Creates a report on one key from the text that its owner sent.
    ///
    /// The text is dropped if it is empty or contains control characters.
    package init(owner: NodeID, _ text: [UInt8]?) {
        nodes = [Node(id: owner, load: text == nil ? nil : CoherenceMessage.Load())]
        if let text, !text.isEmpty, text.allSatisfy({ $0 >= 0x20 }) { self.text = text }
    }

    /// Creates a report from preformatted text.
    package init(text: [UInt8]) {
        self.text = text
    }

    private mutating func add(_ load: CoherenceMessage.Load) {
        summary.milliseconds = max(summary.milliseconds, load.milliseconds)
        summary.samplingPeriod = max(summary.samplingPeriod, load.samplingPeriod)
        // Nodes report only total operations, so count them all as reads.
        summary.total.reads += load.operations
        summary.total.bytes += load.bytes
        summary.total.hits += load.hits
        summary.total.misses += load.misses
    }
}
