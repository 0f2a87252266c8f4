// Delivers owed deletes to whichever node owns each key next.
//
// A delete is sent until an owner confirms it; repeating it can only cause a miss. Its flags make
// the owner spare an item that the lost write would not have changed, or that was written later,
// such as another client's `add` lock. The owner records the key as changed in any case, so that a
// returning node does not keep its old item.
//
// A backup node cannot tell when its items were written, so those flags spare nothing after a
// takeover. A lost delete of a backed-up key is therefore sent as a repetition, with its receipt.
internal import Coherence
internal import MemcacheProtocol
internal import Placement
public import Primitives

extension Forwarder {
    /// The end of one attempt to deliver a delete.
    enum Delivery {
        case executed
        /// The owner cannot tell whether the first attempt has run.
        case inDoubt
        /// This node's account may not change the key, so the write would have been refused too.
        case denied
        case failed

        init(_ frame: PeerFrame, _ payload: UnsafeRawBufferPointer) {
            self =
                if frame.kind != .reply {
                    payload.first == ServeGate.Refusal.inDoubt.rawValue ? .inDoubt : .failed
                } else if payload.starts(with: "CLIENT_ERROR".utf8) {
                    .denied
                } else {
                    payload.starts(with: "SERVER_ERROR".utf8) ? .failed : .executed
                }
        }
    }

    /// The most keys whose owner is looked up in one event loop iteration.
    private static let sortLimit = 2_048
    /// The most deletes that one iteration sends to one owner.
    private static let sendLimit = 512

    private var backedUpKeys: BackupList { table?.topology.ring.backups ?? BackupList() }

    // MARK: Owing

    /// Records the delete that a write owes; nil if it has no key that could be deleted.
    mutating func owe(_ command: ParkedCommand, isAwaited: Bool, _ responder: borrowing Responder)
        -> OwedDeletes.Record?
    {
        guard let write = command.write else { return nil }
        let request = command.request
        var since = endOfWrites(to: request.hash)
        if command.sent != nil { since = max(since, request.deadline) }
        // An earlier write of the connection may still wait on this node.
        if wouldOvertake(request, responder) { since = max(since, now + Timing.request) }
        // The write that has overtaken this one is acknowledged, and a backup must keep it.
        if command.cause == .overtaken, request.isBackedUp { since = request.beganAt }
        let mayBeBackedUp = (table == nil || faults.isReopening) && !request.isBackedUp
        let target: OwedDeletes.Target =
            if let unique = write.cas {
                .cas(unique)
            } else if let (owner, sending) = command.sent, let first = sending.attempt?.first {
                .unlessExecuted(first, sentTo: owner)
            } else {
                mayBeBackedUp && request.verb.hasDataBlock ? .unlessBackedUp : .any
            }
        return deletes.owe(
            write.key, target, since: since, isAwaited: isAwaited, sparing: backedUpKeys, at: now)
    }

    /// Records a delete, and sends it behind its write even if the owner is silent.
    ///
    /// A stalled owner then executes both together, and no reader sees the value for long.
    mutating func oweAndSend(_ key: [UInt8], since: Instant, _ responder: inout Responder) {
        let isNew = deletes.debts[KeyHash(of: key.span.bytes)] == nil
        // The ledger counts a delete that it forgets; there is no client left to tell.
        guard deletes.owe(key, .any, since: since, sparing: backedUpKeys, at: now) == .key, isNew,
            deletes.queue.room > 0, let table,
            case let lane = Int(table.route(key.span.bytes, KeyHash(of: key.span.bytes)).owner),
            let link = findLink(to: lane, &responder.effects).flatMap({ links[$0] }),
            link.pointee.hold == nil, link.pointee.state.open != nil
        else { return }
        deletes.queue.follow(epoch: epoch, members: table.topology.members.count)
        if let hash = deletes.queue.takeUnsorted() { send(hash, in: lane, over: link, &responder) }
    }

    /// Returns the time until which a write of a key that this loop has sent can still be executed.
    ///
    /// That is the current time if none is in flight.
    private func endOfWrites(to hash: KeyHash) -> Instant {
        var end = now
        for number in links.active {
            links[number]?.pointee.state.open?.pointee.forEach {
                if $0.hash == hash && $0.line >= 0 { end = max(end, $0.deadline) }
            }
        }
        return end
    }

    /// Returns true if a delete may be owed for one of a parked request's keys.
    func mayOwe(keyOf request: PendingRequest, _ text: [UInt8]) -> Bool {
        guard !faults.isReopening else { return true }
        guard deletes.host.owesDeletes else { return false }
        let parser = parser
        return request.keyCount > 1
            || deletes.host.useOutageLedger {
                $0.contains(request.hash)
                    || !$0.flushes.isEmpty && $0.flushes.covers(parser.key(of: text) ?? [])
            }
    }

    // MARK: Delivering

    /// The time by which ``deliverDeletes(_:)`` must be called again, while any are owed.
    var nextDelivery: Instant {
        let isSorting = table != nil && !deletes.queue.unsorted.isEmpty
        return now + (isSorting ? .milliseconds(1) : DeliveryQueue.retryInterval)
    }

    /// Sends the next deletes whose owners can be reached.
    @inline(never)
    mutating func deliverDeletes(_ responder: inout Responder) {
        deletes.closeIfPaid()
        guard let table, !deletes.debts.isEmpty else { return }
        deletes.queue.follow(epoch: epoch, members: table.topology.members.count)
        for _ in 0..<Self.sortLimit {
            guard let hash = deletes.queue.takeUnsorted(), let key = deletes.debts[hash]?.key else {
                break
            }
            deletes.queue.add(hash, to: Int(table.route(key.span.bytes, hash).owner))
        }
        for lane in deletes.queue.lanes.indices where deletes.queue.isDue(lane, at: now) {
            guard let link = findLink(to: lane, &responder.effects).flatMap({ links[$0] }),
                link.pointee.takesRequests
            else { continue }
            for hash in deletes.queue.take(from: lane, limit: Self.sendLimit, at: now) {
                send(hash, in: lane, over: link, &responder)
            }
        }
    }

    private mutating func send(
        _ hash: KeyHash, in lane: Int, over link: UnsafeMutablePointer<Link>,
        _ responder: inout Responder
    ) {
        guard let debt = deletes.debts[hash], let open = link.pointee.state.open else {
            preconditionFailure("a delete is sent without a debt or an open link")
        }
        switch debt.target {
        case .unlessBackedUp where faults.isReopening:
            return deletes.queue.postpone(hash, in: lane, at: now)
        case .unlessBackedUp where backedUpKeys.contains(debt.key.span.bytes):
            return deletes.remove(hash)
        case .unlessExecuted(let first, let node):
            // The first attempt may run until then, and does not look for a receipt.
            guard now >= debt.since || isVoid(requestTo: node, sentIn: first.epoch) else {
                return deletes.queue.postpone(hash, in: lane, at: now)
            }
            open.pointee.noteRepeat(of: first)
        case .any, .cas, .unlessBackedUp: break
        }
        var request = PendingRequest(
            PeerCommand(.metaDelete, hash, .silent), of: .nobody,
            slot: deletes.queue.begin(hash, to: link.pointee.member.id, in: lane),
            isUnordered: false, at: now)
        request.line = PendingRequest.owedDelete
        let isAwaited =
            debt.isAwaited
            && responder.waits.parked[.lateAnswer].contains { $0.isWaiting(forDeleteOf: hash) }
        debt.command(isAwaited: isAwaited, at: now).withUnsafeBytes {
            issue(request, $0, over: link, open)
        }
        // The statistic counts only clients' requests.
        sentCounts.first -= 1
        deletes.debts[hash]?.isOutdated = false
    }

    /// Handles the end of a delete in flight.
    @inline(never)
    mutating func endDelivery(_ number: Int, as result: Delivery, _ responder: inout Responder) {
        let hasFailed = result == .failed || result == .inDoubt
        guard let (hash, owner) = deletes.queue.end(number, hasFailed: hasFailed, at: now),
            let debt = deletes.debts[hash]
        else { return }
        // A second deletion costs a miss, whereas a lost one would undo a logout.
        if result == .inDoubt { deletes.debts[hash]?.target = .any }
        guard !hasFailed else { return }
        guard !debt.isOutdated else { return deletes.queue.add(hash) }
        deletes.remove(hash)
        guard debt.isAwaited, result == .executed else { return }
        var writes = responder.waits.parked[.lateAnswer]
        for place in writes.indices where writes[place].isWaiting(forDeleteOf: hash) {
            writes[place].awaitsDelete = false
            if let (former, sending) = writes[place].sent, former != owner,
                isVoid(requestTo: former, sentIn: sending.epoch)
            {
                writes[place].sent?.sending.steadyEnd = .distantPast
            }
        }
        responder.waits.parked.replace(.lateAnswer, with: writes)
    }
}

extension OwedDeletes.Debt {
    /// Returns the command that an owner is sent.
    fileprivate func command(isAwaited: Bool, at now: Instant) -> [UInt8] {
        var text = ByteWriter(capacity: 2 * key.count + 48)
        text.append("md ")
        if Command.isText(key.span.bytes) {
            text.append(key.span.bytes)
        } else {
            Base64.encode(key.span.bytes, to: &text)
            text.append(" b")
        }
        if case .cas(let unique) = target { text.append(text: " C\(unique)") }
        // The owner's clock may run up to 2 % faster or slower.
        let age = ((now - since) / 103 * 100).wholeMilliseconds
        if age > 0 {
            text.append(text: " Y\(age)")
            if isAwaited { text.append(" W") }
        }
        text.append("\r\n")
        return Array(text.unsafeBytes)
    }
}

extension ClusterRouter {
    /// The deletes and flushes that this event loop still owes, for its node's next process.
    public var owedDeletes: [OwedDelete] { forwarder.deletes.all }

    /// Takes over what earlier processes owed; call this before any key is served.
    public mutating func inherit(_ deletes: [OwedDelete], at now: Instant) {
        forwarder.deletes.inherit(deletes, at: now)
    }
}
