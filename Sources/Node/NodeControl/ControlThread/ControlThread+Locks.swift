// Replies to lock requests and to `kiln locks`.
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

extension ControlThread {
    /// Cancels the request of a client that disconnected, releasing any lock granted to it.
    func abandon(_ request: ControlRequest) {
        let ticket = request.ticket.load(ordering: .relaxed)
        guard requests.removeValue(forKey: ticket) != nil || request.take() != nil else { return }
        step(.abandoned(ticket: ticket))
    }

    /// Answers `ml` and `mu`.
    func completeLock(_ request: ControlRequest, _ outcome: Answer) {
        let answer: ControlAnswer =
            switch outcome {
            case .lock(let answer): .lock(answer)
            case .refused(let reason): .failed(text(reason))
            case .unchanged: .badLock
            case .unknown, .done, .incomplete: .failed("outcome unknown")
            }
        complete(request, answer)
    }

    // MARK: kiln locks

    /// Lists the held locks and their waiter counts, as known to this node.
    func locks() -> JSONLine {
        var json = header()
        let locks = instance.state.locks.locks
        json.add("count", locks.count)
        json.add("waiters", instance.state.locks.waiterCount)
        json.add(
            "locks",
            locks.prefix(Self.shownLocks).map { lock in
                var line = JSONLine()
                line.add("name", node.shownName(lock.name))
                line.add("token", Int(clamping: lock.token))
                line.add("holder", name(of: lock.holder.caller.node))
                line.add("connection", Int(clamping: lock.holder.caller.session))
                line.add("ttl_s", lock.holder.seconds)
                line.add("waiters", lock.waiters.count)
                return line
            })
        return json
    }

    /// The maximum number of locks listed.
    private static let shownLocks = 1_000

    func breakLock(_ word: String, _ request: ControlRequest) {
        guard let name = NodeVerb.key(word) else {
            return refuse(request, "locks break: a name of 1 through 250 bytes, percent-encoded")
        }
        ask(.lock(LockRequest(name: name, session: 0, action: .seize)), request)
    }

    func completeBreak(_ request: ControlRequest, _ answer: LockAnswer) {
        guard answer == .done else { return refuse(request, "nobody holds that lock") }
        changed(instance.topology?.epoch ?? 0, request)
    }
}
