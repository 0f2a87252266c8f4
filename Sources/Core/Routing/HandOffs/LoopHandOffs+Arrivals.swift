// The target's side of a hand-off. Messages are applied as soon as they arrive, on any of the
// source's links.
internal import DataPlane
internal import Placement
internal import Primitives

extension LoopHandOffs {
    /// Handles a message from the source of a hand-off.
    ///
    /// - Parameters:
    ///   - payload: The message.
    ///   - node: The sender.
    ///   - moment: A lower bound on this node's clock at the time the message was written.
    ///   - shards: The node's shards.
    ///   - progress: The hand-off state shared by all event loops.
    ///   - now: The time of the current event loop iteration.
    ///   - effects: Receives the actions that the caller must carry out before replying.
    /// - Returns: The reply, or nil if the message is malformed or the sender is not the source.
    mutating func receive(
        _ payload: RawSpan, from node: NodeID?, written moment: Instant,
        in shards: borrowing some ShardSet, _ progress: borrowing some SharedHandOffProgress,
        at now: Instant, effects: inout [Effect]
    ) -> HandOffHeader? {
        guard let header = HandOffHeader(payload) else { return nil }
        // Accept a hand-off with an unknown source, because this loop's routing table may be
        // behind.
        let source = sources.first { $0.id == header.id }?.node
        guard source == nil || source == node,
            let kind = answer(
                header, payload, written: moment, shards, progress, at: now, &effects)
        else { return nil }
        var knownFlush = UInt64(0)
        if header.knownFlush != nil {
            knownFlush = .max
            shards.forEach { knownFlush = min(knownFlush, $0.knownFlush) }
        }
        return header.answer(kind, knownFlush: knownFlush)
    }

    private mutating func answer(
        _ header: HandOffHeader, _ bytes: RawSpan, written moment: Instant,
        _ shards: borrowing some ShardSet, _ progress: borrowing some SharedHandOffProgress,
        at now: Instant, _ effects: inout [Effect]
    ) -> HandOffHeader.Kind? {
        var refusal: HandOffHeader.Kind?
        progress.use { refusal = $0.hear(header, at: now) }
        if let refusal { return refusal }
        switch header.kind {
        case .open, .openWithList: return open(header, shards, progress, &effects)
        case .elements:
            guard apply(header, bytes, written: moment, shards, at: now) else { return nil }
            if bytes.byteCount > header.count { effects.append(.reached(.targetApplies)) }
            return .applied
        case .final:
            guard apply(header, bytes, written: moment, shards, at: now) else { return nil }
            // Ignore a final message that was sent before a reconnect, because the transfer
            // restarted.
            guard shards.allSatisfy({ $0.isCurrentAttempt(header) }) else { return .applied }
            var isComplete = false
            progress.use { isComplete = $0.complete(header) }
            if isComplete {
                effects.append(.reached(.targetComplete))
                shards.forEach { $0.endReceiving(header.id, isDelivered: true) }
                progress.use { $0.deliver(header.id) }
                tell(header.id, progress, at: now, &effects)
            }
            return .applied
        case .changes:
            progress.use { $0.mergeChanges(header, bytes) }
            return .notReady
        case .ready, .readyForList, .notReady, .applied, .refused, .askChanges, .count: return nil
        }
    }

    /// Returns the reply to a source shard that asks to start sending.
    private func open(
        _ header: HandOffHeader, _ shards: borrowing some ShardSet,
        _ progress: borrowing some SharedHandOffProgress, _ effects: inout [Effect]
    ) -> HandOffHeader.Kind {
        var (step, ready) = (WarmReturn.Step.wait, HandOffHeader.Kind.ready)
        // A shard that has the hand-off's epoch has also learned the flushes that it had missed.
        if header.kind == .openWithList {
            guard shards.allSatisfy({ $0.epoch >= header.id }) else { return .notReady }
        }
        // Without backups, a missing item is only a miss.
        var hasAllItems = shards.allSatisfy { $0.hasItemsOfAbsence }
        if incoming?.hasBackups == false { hasAllItems = true }
        progress.use { step = $0.open(header, hasAllItems: hasAllItems) }
        switch step {
        case .ask: return .askChanges
        case .wait: return .notReady
        case .purge(let kept): shards.forEach { $0.beginPurge(header.id, keeping: kept) }
        case .keepAll:
            shards.forEach { $0.keepAllItems(header.id) }
            ready = .readyForList
        }
        guard shards.allSatisfy({ $0.isReadyToReceive(header.id) }) else { return .notReady }
        shards.forEach { $0.openStream(header) }
        effects.append(.reached(.targetReady))
        return ready
    }

    /// Applies all elements of a message, and returns false if one is malformed.
    private func apply(
        _ header: HandOffHeader, _ bytes: RawSpan, written moment: Instant,
        _ shards: borrowing some ShardSet, at now: Instant
    ) -> Bool {
        var reader = HandOffReader(header, written: moment)
        while true {
            switch reader.next(in: bytes) {
            case .key(let hash):
                let element = reader
                shards.use(shards.shard(of: hash)) { _ = $0.apply(element, in: bytes, at: now) }
            case .all:
                let element = reader
                shards.forEach { _ = $0.apply(element, in: bytes, at: now) }
            case .end: return true
            case .unreadable: return false
            }
        }
    }

    /// Abandons the incoming hand-off if its source is gone, and reports the outcome when due.
    ///
    /// One event loop does this for the whole node.
    mutating func watch(
        in shards: borrowing some ShardSet, _ progress: borrowing some SharedHandOffProgress,
        at now: Instant, effects: inout [Effect]
    ) {
        guard let incoming else { return }
        var isLost = false
        progress.use {
            isLost = $0.giveUpIfLost(isSourceMember: incoming.hasSource, at: now)
        }
        if isLost {
            // From now on, all event loops ignore the source's messages.
            shards.forEach { $0.endReceiving(incoming.handOff.id, isDelivered: false) }
            isPurging = true
        }
        tell(incoming.handOff.id, progress, at: now, &effects)
    }

    private func tell(
        _ id: UInt64, _ progress: borrowing some SharedHandOffProgress, at now: Instant,
        _ effects: inout [Effect]
    ) {
        var news: HandOffReport.Status?
        progress.use { news = $0.takeReport(of: id, at: now) }
        if let news { effects.append(.report(HandOffReport(id: id, news: news))) }
    }
}
