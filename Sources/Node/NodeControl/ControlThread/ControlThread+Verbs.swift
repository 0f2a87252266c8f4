// Cluster queries and commands. The control thread answers them because it owns the cluster state,
// and the event loop that received the request sends the reply.
internal import Coherence
internal import ControlPlane
internal import Glibc
internal import NodeTransport
internal import Placement
internal import Platform
internal import Primitives
internal import Raft
internal import SWIM
internal import Synchronization

extension ControlThread {
    func handleRequest(_ request: ControlRequest) {
        switch request.question {
        case .flush(_, let prefix): ask(prefix.isEmpty ? .flush : .flushPrefix(prefix), request)
        case .flushLater(let seconds): ask(.flushLater(seconds: seconds), request)
        case .newEpoch: ask(.newEpoch, request)
        case .statistics: complete(request, .statistics(statistics()))
        case .verb(let words, _):
            // Answer one verb per iteration, so that slow verbs do not delay heartbeats and leases.
            guard !Self.isPlan(words) || plansWaiting < Self.planLimit else {
                return complete(request, .unavailable("too many plans are being made"))
            }
            guard verbs.count < Self.verbLimit else {
                return complete(request, .unavailable("too many questions, ask again"))
            }
            verbs.append(request)
        case .lock(let wanted):
            // Refresh the clock, so that the lock's TTL does not start before the request arrived.
            now = node.clock.now
            ask(.lock(wanted), request)
        }
    }

    /// The maximum number of queued verbs; their clients may have disconnected long ago.
    private static let verbLimit = 256

    /// Answers the verb that has waited longest.
    func answerVerb() {
        guard !verbs.isEmpty else { return }
        let request = verbs.removeFirst()
        guard case .verb(let words, let mayChange) = request.question else { return }
        take(words, mayChange: mayChange, request)
    }

    private func take(_ words: [String], mayChange: Bool, _ request: ControlRequest) {
        if let verb = NodeVerb(of: words), verb.access == .administrators, !mayChange {
            return refuse(request, verb.refusal)
        }
        switch (words[0], words.count) {
        case ("members", 1): answer(request, members())
        case ("raft", 1): answer(request, raft())
        case ("events", 1): answer(request, history())
        case ("ring", 1): answer(request, ring())
        case ("ring", 2) where words[1] == "table": table(request)
        case ("ring", 3...) where words[1] == "locate":
            locate(Array(words.dropFirst(2)), request)
        case ("locks", 1): answer(request, locks())
        case ("locks", 3) where words[1] == "break": breakLock(words[2], request)
        case ("ring", 3) where words[1] == "split": split(words[2], request)
        case ("hotkeys", 3...): pin(Array(words.dropFirst()), request)
        case ("forget", 2): ask(.forget(name: words[1]), request)
        case ("restart", 3): RemoteRestart.order(words[2], request, self)
        case ("rebalance", _): rebalance(Array(words.dropFirst()), request)
        case ("drain", 2...3): drain(Array(words.dropFirst()), request)
        case ("weight", 3): weigh(words[1], words[2], request)
        case ("failover", 1): describeFailover(request)
        case ("failover", 2) where words[1] == "fast" || words[1] == "patient":
            ask(.failOver(fast: words[1] == "fast"), request)
        case ("backup", _): backup(Array(words.dropFirst()), request)
        case ("after-outage", 1...2): afterOutage(words.dropFirst().first, request)
        case ("clients", 1), ("follow", 1...2): answerAboutClients(words, request)
        case ("leave", 1): leave(request)
        case ("leave", 2...3) where words[1] == "plan":
            planStop(of: words.dropFirst(2).first, request)
        default:
            let verb = NodeVerb(of: words)
            let usage = verb?.usage
            refuse(request, usage.map { "give it as `\($0)`" } ?? NodeVerb.known)
        }
    }

    // MARK: Answers

    func ask(_ request: Request, _ asker: ControlRequest) {
        let ticket = nextTicket
        nextTicket += 1
        requests[ticket] = asker
        asker.ticket.store(ticket, ordering: .relaxed)
        step(.request(request, ticket: ticket))
    }

    /// Makes a request whose answer nobody awaits, because it is repeated or can be done without.
    func submit(_ request: Request) {
        nextTicket += 1
        step(.request(request, ticket: nextTicket - 1))
    }

    func complete(_ ticket: UInt64, _ outcome: Answer) {
        following.answered(ticket, outcome, self)
        guard let request = requests.removeValue(forKey: ticket) else { return }
        if case .flush(let number, let prefix) = request.question {
            // A client's immediate `flush_all` cancels a pending delayed one.
            if case .done = outcome, request.loop != nil, prefix.isEmpty { node.cancelFlush() }
            cluster.flushes.end(number)
            for loop in 0..<node.loopCount { node.wake(loop: loop) }
            return complete(request, flushAnswer(outcome))
        }
        if case .flushLater = request.question { return complete(request, flushAnswer(outcome)) }
        if case .lock = request.question { return completeLock(request, outcome) }
        switch outcome {
        case .lock(let answer): completeBreak(request, answer)
        case .done(let epoch), .incomplete(let epoch): changed(epoch, request)
        case .unchanged(.tooManyPins):
            complete(request, .unavailable(Self.pinsAreFull))
        case .unchanged(let reason):
            changed(instance.topology?.epoch ?? 0, request, unlessAs: reason)
        case .unknown: complete(request, .unavailable("outcome unknown"))
        case .refused(let reason): complete(request, .unavailable(text(reason)))
        }
    }

    private func flushAnswer(_ outcome: Answer) -> ControlAnswer {
        switch outcome {
        case .done: .flushed
        case .incomplete: .flushIncomplete
        case .unchanged(.tooManyFlushes): .failed(ControlAnswer.flushesAreFull)
        case .unknown, .unchanged, .lock: .failed("outcome unknown")
        case .refused(let reason): .failed(text(reason))
        }
    }

    func text(_ reason: Answer.Refusal) -> String {
        switch reason {
        case .noLeader: "no leader"
        case .busy: "too many requests under way"
        case .noSuchMember: "there is no member of that name"
        case .memberAlive: "that member is alive: let it leave"
        case .noCluster: "this node belongs to no cluster yet"
        case .notFollowing:
            "the cluster does not follow its clients: that needs xxh3 placement and kiln follow on"
        }
    }

    func answer(_ request: ControlRequest, _ json: JSONText) {
        complete(request, .json(json.description))
    }

    func refuse(_ request: ControlRequest, _ reason: String) {
        complete(request, .refused(reason))
    }

    func complete(_ request: ControlRequest, _ answer: ControlAnswer) {
        request.complete(answer)
        guard let loop = request.loop else { return }
        node.wake(loop: loop)
    }

    // MARK: Members

    private func members() -> JSONText {
        let others = instance.swim.members.map { ($0, $0.status) }
        let all = ([(instance.swim.myself, instance.swim.myself.status)] + others)
            .sorted { $0.0.metadata.name < $1.0.metadata.name }
        var listing = MemberListing(all.map { member($0.0, $0.1) })
        let voters = voterCount
        listing.header = header
        listing.guests = cluster.guests.json
        listing.failover = failover
        listing.hasMajority = voters.isMajority
        listing.silentVoters = voters.silent
        listing.remedy = voters.isMajority ? nil : voters.remedy
        return listing.json
    }

    var header: ClusterHeader {
        var header = ClusterHeader()
        header.cluster = hexadecimal(instance.identity.cluster)
        header.epoch = instance.topology?.epoch ?? 0
        header.leader = instance.raft.leader.map { name(of: $0) }
        return header
    }

    private func member(
        _ known: SWIMInstance.Member, _ status: SWIMInstance.Status
    ) -> MemberListing.Entry {
        let facts = known.metadata
        let place = instance.topology.flatMap { topology in
            topology.memberIndex(of: known.id).map { topology.members[$0] }
        }
        var entry = MemberListing.Entry(
            name: facts.name, client: facts.client.text, http: facts.http.text,
            version: ReleaseText.name(of: facts))
        entry.state = "\(status)"
        entry.isInRing = place?.bootID == known.bootID
        entry.peer = facts.peer.text
        entry.zone = facts.zone
        entry.weight = Int(facts.weight)
        entry.isVoter = instance.raft.configuration.voters.contains(known.id)
        entry.bootID = known.bootID
        entry.weightInForce = place?.weight
        let operatorOverrides = instance.state.operatorOverrides
        entry.setWeight = operatorOverrides.weight(of: known.id)
        entry.isDraining = operatorOverrides.isDraining(known.id, bootID: known.bootID)
        let quarantine = instance.remainingQuarantine(of: known, at: now) + .milliseconds(999)
        entry.quarantineSeconds = known.status.isLive ? Int(quarantine.components.seconds) : 0
        entry.isNear = facts.isNear
        entry.awaitsClients = place.map(awaitsClients) ?? false
        return entry
    }

    /// Returns true if a member owns no keys because the clients' server list does not have it.
    private func awaitsClients(_ member: Member) -> Bool {
        guard member.weight > 0, let table = cluster.table.withLock({ $0 })?.gate.table,
            !table.topology.homes.members.isEmpty,
            !table.topology.homes.members.contains(member.id),
            let index = table.topology.memberIndex(of: member.id)
        else { return false }
        return table.shares[index].arcs == 0
    }

    // MARK: Raft

    private func raft() -> JSONText {
        let raft = instance.raft
        var json = header.json
        json.add("node", cluster.member.name)
        json.add("role", raft.role.kind.rawValue)
        json.add("term", Int(clamping: raft.term))
        json.add("commit_index", Int(clamping: raft.commitIndex))
        json.add("last_index", Int(clamping: raft.lastIndex))
        json.add("snapshot_index", Int(clamping: raft.snapshot.index))
        json.add("voters", raft.configuration.voters.map { name(of: $0) })
        json.add("learners", raft.configuration.learners.map { name(of: $0) })
        json.add("has_disk", instance.hasDisk)
        json.add(
            "followers",
            raft.followers.map { follower in
                var line = JSONText()
                line.add("name", name(of: follower.id))
                line.add("voter", follower.isVoter)
                line.add("match_index", Int(clamping: follower.match))
                line.add(
                    "silent_ms",
                    Int(follower.lastContact.duration(to: now).wholeNanoseconds / 1_000_000))
                line.add("installing", follower.isInstalling)
                return line
            })
        return json
    }

    // MARK: The ring

    private func ring() -> JSONText {
        guard let topology = instance.topology,
            let table = try? RoutingTable(topology, for: instance.id)
        else { return header.json }
        var listing = RingListing(
            zip(topology.members, table.shares).map { member, owned in
                var share = RingListing.Share(of: member.name)
                share.weight = member.weight
                share.zone = member.zone
                share.arcs = owned.arcs
                share.share = owned.share
                return share
            })
        listing.header = header
        listing.placement = "\(topology.ring.kind)"
        listing.functions = ("\(topology.function)", topology.crossing.map { "\($0.function)" })
        listing.virtualNodes = topology.ring.virtualNodes
        listing.arcs = table.arcCount
        listing.overrides = topology.overrides.count
        listing.replicatedArcs = table.replicatedArcs.count
        return listing.json
    }

    /// Replies with the whole routing table, for programs that compute owners themselves.
    private func table(_ request: ControlRequest) {
        guard let topology = instance.topology else {
            return complete(request, .unavailable(text(.noCluster)))
        }
        // With masked prefixes the table would give wrong owners, so it is not shown at all.
        guard !(node.redactsKeys && topology.hasKeyPrefixes) else {
            return refuse(request, "ring table: its rules have key prefixes, which are redacted")
        }
        var json = header.json
        json.add("topology", topology.protobuf.hexadecimal)
        answer(request, json)
    }

    private func locate(_ words: [String], _ request: ControlRequest) {
        let keys = words.map { NodeVerb.key($0) }
        guard !keys.contains(nil) else {
            return refuse(request, "ring locate: keys of 1 through 250 bytes, percent-encoded")
        }
        guard let topology = instance.topology,
            let table = try? RoutingTable(topology, for: instance.id)
        else { return complete(request, .unavailable(text(.noCluster))) }
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("epoch", Int(clamping: topology.epoch))
        json.add(
            "keys",
            keys.compactMap { $0 }.map { key in
                let hash = KeyHash(of: key.span.bytes)
                let route = table.route(key.span.bytes, hash)
                let position = table.position(of: key.span.bytes, hash)
                var line = JSONText()
                line.add("key", node.shownName(key))
                line.add("position", optional: position.map { String($0, radix: 16) })
                line.add("arc", Int(route.arc))
                line.add("owner", topology.members[Int(route.owner)].name)
                line.add("copies", copies(of: hash, route, table).map { name(of: $0) })
                return line
            })
        answer(request, json)
    }

    /// Returns the nodes that may hold copies of a key, as a hot key or in a replicated arc.
    private func copies(
        of hash: KeyHash, _ route: RoutingTable.Route, _ table: RoutingTable
    ) -> [NodeID] {
        let members = table.topology.members
        let own = node.holders(of: hash.value, isOwn: table.isOwn(route))
        let replicas = table.replicas(ofArc: Int(route.arc)).map { members[$0].id }
        return own + replicas.filter { !own.contains($0) && $0 != members[Int(route.owner)].id }
    }

    private func split(_ word: String, _ request: ControlRequest) {
        guard let key = NodeVerb.key(word) else {
            return refuse(request, "ring split: a key of 1 through 250 bytes, percent-encoded")
        }
        guard let topology = instance.topology,
            let table = try? RoutingTable(topology, for: instance.id)
        else { return complete(request, .unavailable(text(.noCluster))) }
        if topology.placement.clientsComputeOwners {
            return refuse(
                request, "ring split: under ketama the ring is what clients compute; nothing is cut"
            )
        }
        let hash = KeyHash(of: key.span.bytes)
        let position = table.position(of: key.span.bytes, hash)
        ask(.split(position.map { .position($0) } ?? .boundary(key)), request)
    }

    // MARK: stats cluster

    private func statistics() -> String {
        let raft = instance.raft
        // Round up, so that 0 always means that the lease has expired.
        let left = instance.usableLease.end.nanoseconds - now.nanoseconds
        let leftMilliseconds = max(0, (left + 999_999) / 1_000_000)
        let live = instance.swim.members.count { $0.status == .alive } + 1
        let lines: [(String, String)] = [
            ("enabled", "1"), ("node", cluster.member.name),
            ("cluster_id", hexadecimal(instance.identity.cluster)),
            ("epoch", "\(instance.topology?.epoch ?? 0)"),
            ("installed_epoch", "\(instance.installedEpoch)"),
            ("settled_epoch", "\(instance.lease.settled)"),
            ("leader", raft.leader.map { name(of: $0) } ?? ""),
            ("term", "\(raft.term)"), ("role", raft.role.kind.rawValue),
            ("members", "\(instance.topology?.members.count ?? 0)"), ("alive", "\(live)"),
            ("voters", "\(raft.configuration.voters.count)"),
            ("serve_lease_ms", "\(leftMilliseconds)"),
            ("health_multiplier", "\(instance.swim.healthMultiplier)"),
        ]
        return (lines + node.clusterStatistics + outageStatistics)
            .map { "STAT cluster_\($0.0) \($0.1)\r\n" }.joined() + "END\r\n"
    }
}

// MARK: Locks

// Replies to lock requests and to `kiln locks`.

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
            case .unchanged: .invalid("bad lock")
            case .unknown, .done, .incomplete: .failed("outcome unknown")
            }
        complete(request, answer)
    }

    // MARK: kiln locks

    /// Lists the held locks and their waiter counts, as known to this node.
    func locks() -> JSONText {
        var json = header.json
        let locks = instance.state.locks.locks
        json.add("count", locks.count)
        json.add("waiters", instance.state.locks.waiterCount)
        json.add(
            "locks",
            locks.prefix(Self.shownLocks).map { lock in
                var line = JSONText()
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

// MARK: Leaving

// The verb `leave`, and what it would cost.

extension ControlThread {
    /// Stops this node, and tells the cluster not to expect it back.
    func leave(_ request: ControlRequest) {
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("leaving", cluster.member.name)
        answer(request, json)
        // Without a leader the request fails, and the node only counts as down.
        submit(.retire)
        node.askToStop()
    }

    /// Replies with the share of the keys whose items a member's stop would cost, and why.
    func planStop(of name: String?, _ request: ControlRequest) {
        let name = name ?? cluster.member.name
        guard let topology = instance.topology,
            var member = topology.members.first(where: { $0.name == name })
        else { return refuse(request, text(.noSuchMember)) }
        // Clients hash by the configured weight, and a drain has set the table's to 0.
        let known =
            member.id == instance.id ? instance.swim.myself : instance.swim.member(member.id)
        member.weight = known.map { Int($0.metadata.weight) } ?? member.weight
        var share = AddressKeys(of: member, in: topology).discardedShare
        var reason = AfterOutageText.cost(of: member, topology)
        if share == 0, instance.state.operatorOverrides.isPaused,
            let table = try? RoutingTable(topology, for: member.id), let index = table.ownIndex
        {
            share = table.shares[index].share
            reason = "rebalancing is paused, so it hands nothing off; run `kiln rebalance resume`"
        }
        var json = header.json
        json.add("node", name)
        json.add("lost_share", min(1, share))
        json.add("reason", optional: share > 0 ? reason : nil)
        answer(request, json)
    }
}
