// Drives the simulated lock clients and checks their answers.

import ControlPlane
import Placement
import Primitives

extension WholeCluster {
    /// The longest time that a healthy cluster may go without granting a lock.
    private static let grantPatience: Int64 = 7_000_000_000

    mutating func startLockClients() {
        for number in 0..<LockClient.count {
            lockers.append(LockClient())
            world.schedule(.lockClient(number, sequence: 0), after: 2_000_000_000)
        }
    }

    /// Runs a lock client's next step, or times out its current one.
    mutating func lockClientActs(_ number: Int, _ sequence: Int) {
        guard lockers[number].sequence == sequence, !isStopped else { return }
        if let step = lockers[number].step { return giveUp(step, number) }
        // Behind the locks' entries, each change of the table would take three slow syncs.
        guard nodes[0].syncDelay == 0 else {
            return world.schedule(.lockClient(number, sequence: sequence), after: 1_000_000_000)
        }
        guard lockers[number].token != 0 else { return acquire(number) }
        guard lockers[number].end > world.now else { return forget(number) }
        if lockers[number].renewals > 0 {
            lockers[number].renewals -= 1
            return ask(.renew, number)
        }
        // Some clients die holding a lock, but not during recovery, when grants are expected.
        if !isAtPeace, locking.chance(permille: 200) {
            world.coverage.add(.locksForsaken)
            return forget(number)
        }
        // The client stops using the lock before it sends the release.
        lockers[number].hadUntil = lockers[number].end
        lockers[number].end = 0
        ask(.release, number)
    }

    private mutating func acquire(_ number: Int) {
        lockers[number].lock = locking.below(LockClient.lockCount)
        lockers[number].request = "client-\(number)-request-\(lockers[number].sequence)"
        lockers[number].seconds = Int(locking.within(1...3))
        lockers[number].waitMilliseconds =
            locking.chance(permille: 300) ? 0 : Int(locking.within(1...6_000))
        lockers[number].renewals = Int(locking.within(0...4))
        lockers[number].isFirstTry = true
        noteQueue(number)
        ask(.acquire, number)
    }

    /// Records the clients already in the queue, which must all get the lock before this client.
    private mutating func noteQueue(_ number: Int) {
        lockers[number].before = []
        guard let leader, let control = nodes[leader].process?.control else { return }
        lockers[number].epoch = control.topology?.epoch ?? 0
        lockers[number].before =
            control.state.locks.lock(name(of: number))?.waiters.map(\.caller) ?? []
    }

    /// Removes each lock's holder from the lists of earlier clients, because its node requeues it
    /// at the back if the lock expires before the node learns of the grant.
    mutating func noteTurns(on index: Int) {
        guard let process = nodes[index].process, process.isLeader, index == leader else { return }
        for number in lockers.indices where !lockers[number].before.isEmpty {
            guard let lock = process.control.state.locks.lock(name(of: number)) else { continue }
            lockers[number].before.removeAll { $0 == lock.holder.caller }
        }
    }

    private func name(of number: Int) -> [UInt8] { Array("lock-\(lockers[number].lock)".utf8) }

    /// Sends a request to a random running node.
    private mutating func ask(_ step: LockClient.Step, _ number: Int) {
        let client = lockers[number]
        guard let index = locking.pick(nodes.indices.filter { nodes[$0].process != nil }),
            let process = nodes[index].process
        else { return next(number, after: 20_000_000) }
        let action: LockRequest.Action
        var patience: Int64 = 1_000_000_000
        switch step {
        case .acquire:
            action = .acquire(
                opaque: Array(client.request.utf8), seconds: client.seconds,
                waitMilliseconds: client.waitMilliseconds)
            patience = Int64(client.waitMilliseconds) * 1_000_000 + 3_000_000_000
        case .renew:
            action = .renew(token: client.token, seconds: client.seconds)
            patience = 400_000_000
        case .release: action = .release(token: client.token)
        }
        lockTickets += 1
        lockers[number].step = step
        lockers[number].askedAt = world.now
        lockers[number].ticket = LockClient.firstTicket + lockTickets
        lockers[number].machine = index
        lockers[number].bootID = process.bootID
        world.note("lock client \(number) asks \(nodes[index].name): \(step) \(client.request)")
        let request = LockRequest(
            name: name(of: number), session: UInt64(number), action: action)
        send(request, number)
        next(number, after: patience)
    }

    private mutating func send(_ request: LockRequest?, _ number: Int) {
        let client = lockers[number]
        world.schedule(
            .lockOrder(
                LockOrder(
                    ticket: client.ticket, machine: client.machine, bootID: client.bootID,
                    request: request)), after: locking.within(ClusterClient.delay))
    }

    /// Delivers a lock request to a control plane.
    mutating func receive(_ order: LockOrder, _ action: ClusterAction) throws(Finding) {
        guard nodes[order.machine].process?.bootID == order.bootID,
            !postpone(action, for: order.machine)
        else { return }
        guard let request = order.request else {
            return try step(.abandoned(ticket: order.ticket), on: order.machine)
        }
        if has(.renewalsNotAsked), case .renew(let token, _) = request.action {
            return lockAnswered(order.ticket, .lock(.held(token: token)))
        }
        try step(.request(.lock(request), ticket: order.ticket), on: order.machine)
    }

    /// Schedules the delivery of a node's answer to its lock client.
    mutating func lockAnswered(_ ticket: UInt64, _ answer: Answer) {
        world.schedule(.lockAnswer(ticket, answer), after: locking.within(ClusterClient.delay))
    }

    private mutating func next(_ number: Int, after delay: Int64) {
        lockers[number].sequence += 1
        world.schedule(
            .lockClient(number, sequence: lockers[number].sequence), after: delay)
    }

    /// Resets a client that no longer holds its lock, or cannot be sure that it does.
    private mutating func forget(_ number: Int) {
        lockers[number].step = nil
        lockers[number].token = 0
        lockers[number].end = 0
        next(number, after: locking.within(0...300_000_000))
    }

    /// Handles a timeout: the client disconnects and may retry on another node.
    private mutating func giveUp(_ step: LockClient.Step, _ number: Int) {
        send(nil, number)
        lockers[number].ticket = 0
        lockers[number].isFirstTry = false
        lockers[number].step = nil
        switch step {
        case .acquire:
            guard locking.chance(permille: 700) else { return forget(number) }
            world.coverage.add(.lockRetries)
            ask(.acquire, number)
        case .renew: lockers[number].end > world.now ? ask(.renew, number) : forget(number)
        case .release: forget(number)
        }
    }

    // MARK: Answers

    /// Delivers an answer to its client, if the client is still waiting for it.
    mutating func deliver(_ answer: Answer, _ ticket: UInt64) throws(Finding) {
        guard let number = lockers.firstIndex(where: { $0.ticket == ticket }),
            let step = lockers[number].step, !isStopped
        else { return }
        world.note("lock client \(number) is told \(answer)")
        lockers[number].step = nil
        lockers[number].ticket = 0
        switch answer {
        case .lock(.held(let token)): try hold(token, number, since: step)
        case .lock(.notFound), .lock(.otherToken):
            let client = lockers[number]
            if (step == .release ? client.hadUntil : client.end) > world.now {
                throw Finding(
                    "no lock ends before its time",
                    "\(client.request) is told \(answer) at \(step), and had token \(client.token)"
                        + " until \(max(client.end, client.hadUntil) / 1_000) us")
            }
            forget(number)
        case .lock(.done), .lock(.taken): forget(number)
        default:
            world.coverage.add(.locksRefused)
            guard step == .renew, lockers[number].end > world.now else { return forget(number) }
            next(number, after: 20_000_000)
        }
    }

    private mutating func hold(
        _ token: UInt64, _ number: Int, since step: LockClient.Step
    ) throws(Finding) {
        lockers[number].token = token
        var began = lockers[number].askedAt
        if step == .acquire {
            world.coverage.add(.lockGrants)
            try ledgerOfLocks.granted(token, to: lockers[number])
            try judgeOrder(number)
            // A client that waited does not know when its lock time began, so it renews.
            if world.now - began > 50_000_000 {
                world.coverage.add(.lockWaits)
                guard has(.timeFromAnswer) else { return ask(.renew, number) }
                began = world.now
            }
        } else {
            world.coverage.add(.lockRenewals)
        }
        let wasSure = lockers[number].end > world.now
        lockers[number].end = began + Int64(lockers[number].seconds) * 1_000_000_000
        guard lockers[number].end > world.now else { return forget(number) }
        if !wasSure {
            try ledgerOfLocks.began(lockers[number], among: lockers, at: world.now)
        }
        lockers[number].isFirstTry = true
        next(number, after: locking.within(0...Int64(lockers[number].seconds) * 600_000_000))
    }

    /// Checks that no client gets a lock before those that were queued earlier and still want it.
    ///
    /// A client whose node was removed from the table loses its place. An abandoned request may
    /// arrive again late, and stays queued until its node withdraws it.
    private func judgeOrder(_ number: Int) throws(Finding) {
        let client = lockers[number]
        guard client.isFirstTry, let leader, let control = nodes[leader].process?.control,
            control.topology?.epoch == client.epoch,
            let lock = control.state.locks.lock(name(of: number)),
            // A leader that is cut off or deposed does not know of the grant.
            lock.token >= client.token
        else { return }
        for waiter in lock.waiters
        where client.before.contains(waiter.caller) && isWanted(waiter) {
            throw Finding(
                "who came first is first",
                "\(client.request) has the lock, and \(waiter) waits since before it asked")
        }
    }

    /// Returns true if the client of a claim still waits for the answer to that request.
    private func isWanted(_ claim: LockClaim) -> Bool {
        let client = lockers[Int(claim.caller.session)]
        return client.step == .acquire && Array(client.request.utf8) == claim.opaque
    }

    /// Checks that a healed cluster grants locks.
    func judgeLocks() throws(Finding) {
        guard world.now - ledgerOfLocks.lastGrant > Self.grantPatience else { return }
        throw Finding(
            "a healed cluster gives locks",
            "the last one was given at \(ledgerOfLocks.lastGrant / 1_000_000) ms")
    }
}
