// The member table, and the bookkeeping for every change to it.

public import Primitives

extension SWIMInstance {
    /// Returns the index of `id` in ``members``.
    func index(of id: NodeID) -> Int? {
        let index = insertionIndex(of: id)
        return index < members.count && members[index].id == id ? index : nil
    }

    private func insertionIndex(of id: NodeID) -> Int {
        members.partitioningIndex { $0.id >= id }
    }

    /// Adds a new member, unless the table is full of live members.
    mutating func insert(_ member: Member, at now: Instant, _ effects: inout [Effect]) {
        if members.count == settings.memberLimit - 1, !forgetOldestDead(&effects) { return }
        let index = insertionIndex(of: member.id)
        members.insert(member, at: index)
        updateSuspicionDeadline(at: index)
        count(at: index, 1)
        addToRounds(member.id)
        resetStrangers()
        gossipQueue.add(member.id)
        effects.append(.memberChanged(member))
    }

    /// Updates the status, incarnation and boot ID of the member at `index`.
    ///
    /// All such changes go through this method, so that the counts, probe order and gossip queue
    /// stay consistent.
    mutating func adopt(
        _ precedence: Precedence, suspicion: Suspicion? = nil, at index: Int, now: Instant,
        _ effects: inout [Effect]
    ) {
        assert(precedence > members[index].precedence, "stale \(precedence) for \(members[index])")
        assert((suspicion != nil) == (precedence.status == .suspect), "\(precedence)")
        let before = members[index].status
        count(at: index, -1)
        members[index].incarnation = precedence.incarnation
        members[index].bootID = precedence.bootID
        members[index].status = precedence.status
        if let deadline = members[index].suspicion?.deadline, deadline == suspicionsDue {
            suspicionsDue = nil
        }
        members[index].suspicion = suspicion
        updateSuspicionDeadline(at: index)
        count(at: index, 1)
        if precedence.status != before {
            members[index].since = now
            if precedence.status == .dead { resetStrangers() }
            if precedence.status.isLive && !before.isLive { addToRounds(members[index].id) }
        }
        gossipQueue.add(members[index].id)
        effects.append(.memberChanged(members[index]))
    }

    /// Adds the member at `index` to the counts (1), or takes it out of them (-1).
    private mutating func count(at index: Int, _ change: Int) {
        let status = members[index].status
        if status.isLive { liveCount += change }
        if status == .suspect { suspectCount += change }
        if status == .dead { deadCount += change }
    }

    /// Inserts a new member at random positions in the probe and gossip orders (DSN 2002, section
    /// 4.3).
    private mutating func addToRounds(_ id: NodeID) {
        if !probeOrder.contains(id) {
            let place = Int.random(in: 0...probeOrder.count, using: &random)
            probeOrder.insert(id, at: place)
            if place < probePosition { probePosition += 1 }
        }
        if !gossipOrder.contains(id) {
            let place = Int.random(in: 0...gossipOrder.count, using: &random)
            gossipOrder.insert(id, at: place)
            if place < gossipPosition { gossipPosition += 1 }
        }
    }

    /// Returns the live members in a new random order.
    mutating func shuffledLiveMembers() -> [NodeID] {
        var ids: [NodeID] = []
        ids.reserveCapacity(liveCount)
        for index in members.indices where members[index].status.isLive {
            ids.append(members[index].id)
        }
        ids.shuffle(using: &random)
        return ids
    }

    /// Picks up to `count` distinct random members for which `isFit` returns true.
    ///
    /// `isFit` receives only the ID and status, because copying every member would be too
    /// expensive.
    mutating func randomMembers(_ count: Int, where isFit: (NodeID, Status) -> Bool) -> [Member] {
        var candidates = members.indices.filter { isFit(members[$0].id, members[$0].status) }
        var chosen: [Member] = []
        while chosen.count < count, !candidates.isEmpty {
            let place = Int.random(in: 0..<candidates.count, using: &random)
            chosen.append(members[candidates[place]])
            candidates.swapAt(place, candidates.count - 1)
            candidates.removeLast()
        }
        return chosen
    }

    /// Makes room by removing the member that died or left longest ago, or returns false if there
    /// is none.
    private mutating func forgetOldestDead(_ effects: inout [Effect]) -> Bool {
        let gone = members.indices.filter { !members[$0].status.isLive }
        let oldest = gone.min { members[$0].since < members[$1].since }
        guard let oldest else { return false }
        forget(at: oldest, &effects)
        return true
    }

    /// Removes a member from the table.
    ///
    /// Only a report that the member is live brings it back, as a new member. Updates about unknown
    /// dead members are ignored.
    public mutating func forget(_ id: NodeID, effects: inout [Effect]) {
        guard let index = index(of: id) else { return }
        if members[index].status == .suspect { suspicionsDue = nil }
        forget(at: index, &effects)
    }

    private mutating func forget(at index: Int, _ effects: inout [Effect]) {
        let id = members[index].id
        count(at: index, -1)
        members.remove(at: index)
        gossipQueue.remove(id)
        effects.append(.memberForgotten(id))
    }

    /// The interval between housekeeping runs, which can be long because none of the work is
    /// urgent.
    static var housekeepingInterval: Duration { .seconds(1) }

    /// Removes members that died long ago.
    mutating func runHousekeepingIfDue(at now: Instant, _ effects: inout [Effect]) {
        guard now >= housekeepingAt else { return }
        housekeepingAt = now.advanced(by: Self.housekeepingInterval)
        for index in members.indices.reversed() {
            let age = members[index].since.duration(to: now)
            if !members[index].status.isLive, age >= .minutes(settings.deadMemoryMinutes) {
                forget(at: index, &effects)
            }
        }
        refreshFreeze(at: now, &effects)
    }
}

extension Duration {
    /// A duration of whole minutes.
    static func minutes(_ count: Int) -> Duration { .seconds(60 * count) }
}
