// Streams the replies to `kiln hotkeys`, `kiln top` and `kiln usage`, and to `kiln why` for keys
// that another node owns.
internal import Coherence
internal import DataPlane
internal import HotKeys
internal import NodeControl
internal import NodeMemory
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives
internal import Routing
internal import Storage
internal import Synchronization
internal import ControlPlane

/// Waits for the hot-key thread's answer, adds current item details and sends it as JSON.
struct HotKeyStream: ReplyStream {
    /// The `kiln` subcommand that this stream answers.
    enum Verb {
        case hotkeys, top, why, usage, status
    }

    /// The number of keys looked up per step, so that other requests can run in between.
    private static let rowsPerStep = 64

    private let verb: Verb
    private let request: HotKeyRequest
    /// False if the status must not name a key.
    private let showsKeys: Bool
    private var answer: HotKeyReport?
    private var rows: [JSONText] = []
    private var text: [UInt8] = []
    private var sent = 0

    init(_ verb: Verb, _ request: HotKeyRequest, showsKeys: Bool = true) {
        self.showsKeys = showsKeys
        self.verb = verb
        self.request = request
    }

    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        if answer == nil { answer = request.take() }
        guard let answer else { return .waiting }
        if text.isEmpty && (verb == .why || verb == .usage) { text = relayed(answer, shared) }
        if text.isEmpty {
            let end = min(answer.rows.count, rows.count + Self.rowsPerStep)
            for index in rows.count..<end {
                let row = answer.rows[index].described(shared, now)
                rows.append(describe(row, rank: index + 1, shared, now))
            }
            if end < answer.rows.count { return .more }
            let json = compose(answer, shared, now).description
            text = Array("VALUE kiln 0 \(json.utf8.count)\r\n\(json)\r\nEND\r\n".utf8)
        }
        let end = min(text.count, sent + StreamStep.pieceBytes)
        reply.append(text.span.bytes.extracting(sent..<end))
        sent = end
        return sent < text.count ? .more : .ended
    }

    /// Wraps ready-made JSON in a reply, or returns an error if the key's owner did not respond.
    private func relayed(_ answer: HotKeyReport, _ shared: NodeShared) -> [UInt8] {
        guard let text = answer.text else {
            let owner = shared.clientName(of: answer.nodes.first?.id)
            return Array("SERVER_ERROR kiln: the key's owner, \(owner), does not answer\r\n".utf8)
        }
        let head = Array("VALUE kiln 0 \(text.count)\r\n".utf8)
        return head + text + Array("\r\nEND\r\n".utf8)
    }

    private func compose(
        _ answer: HotKeyReport, _ shared: NodeShared, _ now: ClockReading
    ) -> JSONText {
        guard verb != .status else {
            return ClusterStatus(StatusFacts(shared, answer, showsKeys: showsKeys)).json
        }
        let summary = answer.summary
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("window_ms", summary.milliseconds)
        if verb == .hotkeys {
            json.add("ops_per_s", summary.total.operations)
            json.add("bytes_per_s", summary.total.bytes)
            json.add("sampling", summary.samplingPeriod)
            json.add("hot_keys", rows)
        } else {
            json.add("time_unix_s", Int(now.unixSeconds))
            json.add("nodes", Self.nodes(of: answer, shared))
            json.add("down", Self.membersThatAreDown(shared))
            let protection = shared.cluster?.metrics.withLock { $0.problems.protection }
            json.add("protected_share", optional: protection?.reportedShare)
            json.add("hot_keys", rows)
            json.add("events", answer.events.map { event($0, shared) })
        }
        json.add("silent", answer.silent.map { shared.clientName(of: $0) })
        return json
    }

    /// Builds the whole reply at once from a report that already has its item details.
    static func json(
        _ verb: Verb, _ picture: HotKeyReport, _ shared: NodeShared, _ now: ClockReading
    ) -> JSONText {
        var stream = HotKeyStream(verb, HotKeyRequest(.list(HotKeyQuestion()), loop: 0))
        stream.rows = picture.rows.enumerated().map { index, row in
            stream.describe(row, rank: index + 1, shared, now)
        }
        return stream.compose(picture, shared, now)
    }

    // MARK: One key

    private func describe(
        _ row: HotKeyRow, rank: Int, _ shared: NodeShared, _ now: ClockReading
    ) -> JSONText {
        let facts = row.facts ?? CoherenceMessage.Account.Key([])
        var json = JSONText()
        json.add("rank", rank)
        json.add("key", row.name)
        json.add("keys", row.keyCount)
        json.add("ops_per_s", row.rates.operations)
        json.add("error", row.rates.error)
        json.add("share", row.share)
        json.add("reads_per_s", row.rates.reads)
        json.add("writes_per_s", row.rates.writes)
        json.add("hits_per_s", row.rates.hits)
        json.add("misses_per_s", row.rates.misses)
        json.add("bytes_per_s", row.rates.bytes)
        json.add("clients", row.rates.clientCount)
        json.add("value_bytes", optional: facts.valueBytes)
        json.add("ttl_s", optional: facts.secondsLeft)
        // A row that aggregates several keys has no single owner.
        let isSpread = row.key == nil && shared.cluster != nil
        json.add("owner", isSpread ? "" : shared.clientName(of: row.owner))
        json.add("copies", facts.holders.map { shared.clientName(of: $0.node) })
        json.add("holders", facts.holders.map { WhyAnswer.holder($0, shared) })
        json.add("benefit", facts.benefit)
        json.add("lock_free_share", row.rates.lockFreeShare)
        json.add("pinned", facts.isPinned)
        json.add("state", row.key == nil ? "seen" : facts.state)
        json.add("since", row.key == nil ? Int(now.unixSeconds) : Int(facts.since))
        return json
    }
}

extension HotKeyRow {
    /// Returns the row with the item's current size and TTL added, if this node owns the key.
    ///
    /// Call this only on an event loop.
    func described(_ shared: NodeShared, _ now: ClockReading) -> HotKeyRow {
        guard owner == shared.cluster?.member.id else { return self }
        var row = self
        var facts = facts ?? CoherenceMessage.Account.Key([])
        facts.describeItem(key?.hash, shared, now)
        row.facts = facts
        return row
    }
}

extension CoherenceMessage.Account.Key {
    /// Looks up the item's size and time to live without updating its access time or frequency.
    mutating func describeItem(_ hash: UInt64?, _ shared: NodeShared, _ now: ClockReading) {
        guard let hash = hash.map({ KeyHash(value: $0) }) else { return }
        let (shards, key) = (shared.shards.access, key)
        let gate = shared.cluster?.table.withLock { $0 }?.gate
        let notBefore = gate?.notBefore(key.span.bytes, hash) ?? .lowest
        let found: (bytes: Int, left: Int64)? = shards.withShard(shards.shard(of: hash)) { shard in
            guard
                let item = shard.store.find(
                    key.span.bytes, hash: hash, at: now.instant, notBefore: notBefore)
            else { return nil }
            let left = shard.store.attributes(of: item).expiry.secondsLeft(at: now.instant)
            return (shard.store.valueCount(of: item), left)
        }
        valueBytes = found?.bytes
        secondsLeft = found.flatMap { $0.left < 0 ? nil : Int($0.left) }
    }
}

// MARK: kiln top

extension HotKeyStream {
    private func event(
        _ decision: CoherenceMessage.Decision, _ shared: NodeShared
    ) -> JSONText {
        var json = JSONText()
        json.add("time_unix_s", Int(decision.unixSeconds))
        let name = shared.hotKeys.name(decision.key)
        json.add("text", "\(decision.action) \(name): \(decision.reason)")
        return json
    }

    /// Lists the suspect and dead members; a dead one is not in the routing table, and so is not
    /// asked for its load.
    private static func membersThatAreDown(_ shared: NodeShared) -> [JSONText] {
        (shared.cluster?.metrics.withLock { $0.down } ?? []).map { member in
            var json = JSONText()
            json.add("name", member.name)
            json.add("state", member.state)
            return json
        }
    }

    /// Returns the load of all nodes.
    static func nodes(of picture: HotKeyReport, _ shared: NodeShared) -> [JSONText] {
        let near = NearReport(picture, shared)
        return picture.nodes.map { one in
            var json = node(one, shared)
            json.add("near", optional: near.json(of: one))
            return json
        }
    }

    private static func node(_ node: HotKeyReport.Node, _ shared: NodeShared) -> JSONText {
        var load = node.load ?? CoherenceMessage.Load()
        if node.id == shared.cluster?.member.id { load.addTotals(of: shared) }
        let reads = load.hits + load.misses
        var json = JSONText()
        json.add("name", shared.clientName(of: node.id))
        json.add("state", node.load == nil ? "silent" : "alive")
        json.add("ops_per_s", load.operations)
        json.add("hit_ratio", optional: reads > 0 ? load.hits / reads : nil)
        json.add("client_keys_per_s", load.clientKeys)
        json.add(
            "one_hop_ratio",
            optional: OneHopMeter.ratio(
                keys: UInt64(clamping: load.clientKeys),
                forwarded: UInt64(clamping: load.forwardedKeys)))
        json.add("connections", load.connections)
        json.add("bytes", load.liveBytes)
        json.add("limit_bytes", load.limitBytes)
        json.add("soft_answers", load.softAnswers)
        json.add("owed_deletes", load.owedDeletes)
        json.add(
            "loops",
            load.loops.map { busy in
                var loop = JSONText()
                loop.add("busy", busy)
                return loop
            })
        return json
    }
}

extension CoherenceMessage.Load {
    /// Adds the node's connection count, client traffic, memory usage and soft answers.
    mutating func addTotals(of shared: NodeShared) {
        let totals = NodeTotals(publishedBy: shared)
        connections = Int(clamping: totals[.currentConnections])
        clientKeys = Int(clamping: totals[.clientKeyRate])
        forwardedKeys = Int(clamping: totals[.forwardedKeyRate])
        liveBytes = totals.store.liveBytes
        limitBytes = shared.shards.pool.limitBytes
        concerns = NodeConcerns(of: shared, connections: connections).rawValue
        health = NodeHealth(of: shared)
        guests = shared.cluster?.guests.report ?? []
        guard let outages = shared.cluster?.outages else { return }
        (softAnswers, owedDeletes) = outages.use {
            (Int(clamping: $0.earlyAnswers + $0.lateAnswers), $0.count)
        }
    }
}

extension HotKeyReport {
    /// Returns the report with the current size and TTL of this node's items added.
    ///
    /// Call this only on an event loop.
    func described(_ shared: NodeShared, _ now: ClockReading) -> HotKeyReport {
        var report = self
        report.rows = rows.map { $0.described(shared, now) }
        return report
    }
}
