// The verbs that show and control rebalancing: `rebalance`, `drain` and `weight`.
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives
internal import SWIM
internal import Synchronization

extension ControlThread {
    /// The maximum number of queued plan requests; each one builds rings, which is expensive.
    static let planLimit = 8

    static func isPlan(_ words: [String]) -> Bool {
        words.prefix(2) == ["rebalance", "plan"]
    }

    var plansWaiting: Int {
        verbs.count {
            if case .verb(let words, _) = $0.question { Self.isPlan(words) } else { false }
        }
    }

    /// `rebalance`, `rebalance plan ...`, `rebalance pause` and `rebalance resume`.
    func rebalance(_ words: [String], _ request: ControlRequest) {
        switch (words.first, words.count) {
        case (nil, _), ("status", 1): replyWithPlan(for: instance.state.operatorOverrides, request)
        case ("plan", _): plan(words.dropFirst(), request)
        case ("pause", 1): ask(.steer(.pause), request)
        case ("resume", 1): ask(.steer(.resume), request)
        default:
            refuse(
                request,
                "rebalance status, pause, resume and plan [drain=NAME] [weight=NAME:W] are known")
        }
    }

    /// `drain NAME` and `drain NAME cancel`.
    func drain(_ words: [String], _ request: ControlRequest) {
        guard let topology = instance.topology,
            let member = topology.members.first(where: { $0.name == words[0] })
        else { return refuse(request, text(.noSuchMember)) }
        if words.count == 2 {
            guard words[1] == "cancel" else {
                return refuse(request, "drain NAME and drain NAME cancel are known")
            }
            return ask(.steer(.keep(member.id)), request)
        }
        let change = OperatorOverrides.Change.drain(.init(member.id, bootID: member.bootID))
        guard leavesOwners(change, topology) else { return refuse(request, Self.lastOwner) }
        ask(.steer(change), request)
    }

    /// `weight NAME W`, where `own` is the weight that the member was started with.
    func weigh(_ name: String, _ word: String, _ request: ControlRequest) {
        guard let topology = instance.topology,
            let member = topology.members.first(where: { $0.name == name })
        else { return refuse(request, text(.noSuchMember)) }
        guard let change = Self.weighing(member, word) else {
            return refuse(request, Self.badWeight)
        }
        guard case .weigh(let wanted) = change else { return ask(.steer(change), request) }
        guard leavesOwners(change, topology) else { return refuse(request, Self.lastOwner) }
        var members = topology.members
        for index in members.indices where members[index].id == member.id {
            members[index].weight = wanted.weight
        }
        do throws(PlacementError) { _ = try HashRing(members, topology.ring) } catch {
            return refuse(request, "\(error)")
        }
        ask(.steer(change), request)
    }

    /// Returns the change that a weight or `own` asks for; nil for any other word.
    private static func weighing(_ member: Member, _ word: String) -> OperatorOverrides.Change? {
        if word == "own" { return .unweigh(member.id) }
        guard let weight = Int(word), (0...Member.weightLimit).contains(weight) else { return nil }
        return .weigh(.init(member.id, weight))
    }

    private static let planUsage =
        "rebalance plan: drain=NAME or weight=NAME:W, of members, are known"
    private static let badWeight = "weight: 0 through \(Member.weightLimit), or own"
    private static let lastOwner = "somebody has to own the keys: no other member would"

    /// Returns true if any member would own keys after a change.
    private func leavesOwners(_ change: OperatorOverrides.Change, _ topology: Topology) -> Bool {
        let operatorOverrides = instance.state.operatorOverrides.after(change)
        return topology.members.contains { member in
            !operatorOverrides.isDraining(member.id, bootID: member.bootID)
                && (operatorOverrides.weight(of: member.id) ?? member.weight) > 0
        }
    }

    /// Reports which arcs would move after the given changes: `drain=NAME`, `weight=NAME:W`.
    private func plan(_ words: ArraySlice<String>, _ request: ControlRequest) {
        var operatorOverrides = instance.state.operatorOverrides
        for word in words {
            guard let (name, weight) = Self.assumption(word) else {
                return refuse(request, Self.planUsage)
            }
            guard let topology = instance.topology,
                let member = topology.members.first(where: { $0.name == name })
            else { return refuse(request, "\(Self.planUsage); \(text(.noSuchMember))") }
            var change = OperatorOverrides.Change.drain(.init(member.id, bootID: member.bootID))
            if let weight {
                // The table has the overriding weight, so `own` needs the one from gossip.
                let swim = instance.swim
                let known = member.id == swim.id ? swim.myself : swim.member(member.id)
                let own = weight == "own" ? known.map { "\($0.metadata.weight)" } : nil
                guard let weighing = Self.weighing(member, own ?? weight) else {
                    return refuse(request, "\(Self.planUsage); \(Self.badWeight)")
                }
                change = weighing
            }
            guard leavesOwners(change, topology) else { return refuse(request, Self.lastOwner) }
            operatorOverrides = operatorOverrides.after(change)
        }
        replyWithPlan(for: operatorOverrides, request)
    }

    /// Splits `drain=NAME` or `weight=NAME:W`; the weight of a drain is nil.
    private static func assumption(_ word: String) -> (name: Substring, weight: String?)? {
        if word.hasPrefix("drain=") { return (word.dropFirst(6), nil) }
        guard word.hasPrefix("weight="), let colon = word.lastIndex(of: ":") else { return nil }
        return (word[..<colon].dropFirst(7), String(word[colon...].dropFirst()))
    }

    // MARK: Answers

    private func replyWithPlan(for operatorOverrides: OperatorOverrides, _ request: ControlRequest)
    {
        guard let topology = instance.topology else {
            return complete(request, .unavailable(text(.noCluster)))
        }
        // Use the requested weights, because the table gets a new weight only after the keys have
        // moved.
        let rebalancing = Rebalancing(
            topology.weighed(operatorOverrides), operatorOverrides,
            counts: instance.rangeCounts(at: now))
        let holdings = holdings(topology, operatorOverrides)
        let cost = RebalancingCost(rebalancing, holdings, pace)
        var json = header.json
        json.add("moves_items", instance.settings.movesItems)
        json.add("paused", operatorOverrides.isPaused)
        json.add("waits_s", Int(instance.remainingReturnWait(at: now).components.seconds))
        json.add("remaining_share", rebalancing.share)
        json.add("remaining_bytes", Int(clamping: cost.total.bytes))
        json.add("least_bytes", Int(clamping: cost.leastBytes))
        json.add("estimated_s", cost.total.seconds)
        json.add("hit_ratio_dip", cost.dip)
        let moves = cluster.moves.withLock { $0 }
        json.add(
            "hand_offs",
            topology.handOffs.map { item in
                describe(item, of: topology, moves.last { $0.id == item.id }, holdings)
            })
        json.add(
            "transfers", zip(rebalancing.transfers, cost.transfers).map { describe($0, $1) })
        let loadMoves = moves.filter(\.reason.isForLoad).suffix(Self.shownMoves)
        json.add("load_moves", loadMoves.map(\.json))
        json.add("members", members(topology, operatorOverrides))
        answer(request, json)
    }

    /// Returns each member's current share, target share and stored bytes.
    private func holdings(
        _ topology: Topology, _ operatorOverrides: OperatorOverrides
    ) -> [RebalancingCost.Holding] {
        guard let table = try? RoutingTable(topology, for: instance.id) else { return [] }
        let weights = topology.members.map { member in
            operatorOverrides.isDraining(member.id, bootID: member.bootID)
                ? 0 : Double(operatorOverrides.weight(of: member.id) ?? member.weight)
        }
        let sum = max(1, weights.reduce(0, +))
        return zip(topology.members, zip(table.shares, weights)).map { member, part in
            RebalancingCost.Holding(
                member.id, share: part.0.share, fairShare: part.1 / sum,
                bytes: instance.storedBytes(of: member.id))
        }
    }

    /// Updates the measured hand-off speed if a table change starts or ends a hand-off.
    func learnPace(_ epoch: UInt64, _ command: Command) {
        switch command {
        case .beginHandOff(let arcs, let source, _, _):
            guard let topology = instance.topology else { return }
            let share = share(of: arcs, of: topology)
            let cost = RebalancingCost.cost(
                of: share, from: source, holdings(topology, instance.state.operatorOverrides), pace)
            pace.begin(epoch, bytes: Double(cost.bytes), at: now)
        case .switchHandOff(let id), .switchQuickly(let id): pace.change(id, at: now)
        case .endHandOff(let id): pace.end(id, isComplete: true, at: now)
        case .abortHandOff(let id), .beginCold(let id): pace.end(id, isComplete: false, at: now)
        default: break
        }
    }

    /// Returns the arcs' fraction of the ring, or of all ranges under `range` placement.
    private func share(of arcs: [Arc], of topology: Topology) -> Double {
        topology.placement.hasRanges
            ? Double(arcs.count) / Double(topology.ring.splits.count + 1)
            : arcs.reduce(0) { $0 + $1.share }
    }

    /// The maximum number of load-driven hand-offs listed.
    private static let shownMoves = 20

    /// Describes a running hand-off; `move` is nil if this node joined after it started.
    private func describe(
        _ handOff: HandOff, of topology: Topology, _ move: ArcMove?,
        _ holdings: [RebalancingCost.Holding]
    ) -> JSONText {
        let share = share(of: handOff.arcs, of: topology)
        // The target owns the arcs after the switch, and by then has most of their items.
        let owner = handOff.phase == .copying ? handOff.source : handOff.target
        let cost = RebalancingCost.cost(of: share, from: owner, holdings, pace)
        var line = JSONText()
        line.add("id", Int(clamping: handOff.id))
        line.add("from", name(of: handOff.source))
        line.add("to", name(of: handOff.target))
        line.add("phase", handOff.phase == .copying ? "copying" : "switched")
        line.add("arcs", handOff.arcs.count)
        line.add("share", share)
        line.add("bytes", Int(clamping: cost.bytes))
        line.add("estimated_s", cost.seconds)
        line.add("because", optional: move?.because)
        return line
    }

    private func describe(
        _ transfer: Rebalancing.Transfer, _ cost: RebalancingCost.Part
    ) -> JSONText {
        var line = JSONText()
        line.add("from", name(of: transfer.from))
        line.add("to", name(of: transfer.to))
        line.add("arcs", transfer.arcs.count)
        line.add("share", transfer.share)
        line.add("bytes", Int(clamping: cost.bytes))
        line.add("estimated_s", cost.seconds)
        line.add("reason", transfer.isDrain ? "drain" : "balance")
        return line
    }

    private func members(_ topology: Topology, _ operatorOverrides: OperatorOverrides) -> [JSONText]
    {
        guard let table = try? RoutingTable(topology, for: instance.id) else { return [] }
        let shares = table.shares
        return topology.members.indices.map { index in
            let member = topology.members[index]
            var line = JSONText()
            line.add("name", member.name)
            line.add("weight", member.weight)
            line.add("set_weight", optional: operatorOverrides.weight(of: member.id))
            line.add("draining", operatorOverrides.isDraining(member.id, bootID: member.bootID))
            line.add("arcs", shares[index].arcs)
            line.add("share", shares[index].share)
            return line
        }
    }

    func describe(_ change: OperatorOverrides.Change) -> String {
        switch change {
        case .pause: "rebalancing is paused"
        case .resume: "rebalancing has resumed"
        case .drain(let drain): "\(name(of: drain.member)) is being drained: its keys go to others"
        case .keep(let member): "\(name(of: member)) is no longer drained: it gets its share back"
        case .weigh(let item): "\(name(of: item.member)) has weight \(item.weight) from now on"
        case .unweigh(let member): "\(name(of: member)) is back to its configured weight"
        }
    }
}
