// The wording of cluster events in the log and in `kiln events`.
internal import ControlPlane
internal import Logging
internal import NodeTransport
package import Placement
internal import Primitives
internal import Raft
internal import Routing
internal import SWIM
internal import Synchronization

extension ControlThread {
    /// Records an event; events from before this process started are not logged or counted.
    func note(_ event: Event, _ time: EventTime) {
        learnNames(from: event)
        let date = time.unixMilliseconds.map { $0 / 1_000 }
        let seconds = date ?? node.clock.reading.unixSeconds
        // Build the text first, because `remember` drops the record of an aborted hand-off.
        let text = describe(event)
        if case .tableChanged(let epoch, let command) = event, date != nil || !time.isHistory {
            remember(command, epoch: epoch, unixSeconds: seconds)
        }
        guard let text else { return }
        if case .flushed = event {
            // Applications may flush very often, so flushes are not logged.
            guard date != nil || !time.isHistory else { return }
            if time.isHistory, flushEvents.hasInherited(text, atUnixSeconds: seconds) { return }
            return flushEvents.add(text, atUnixSeconds: seconds, kind: .flush)
        }
        if time.isHistory {
            // Entries written by earlier releases have no timestamp, so they are not listed.
            if date != nil, !events.hasInherited(text, atUnixSeconds: seconds) {
                events.add(text, atUnixSeconds: seconds, kind: event.kind)
            }
            return
        }
        counters.note(event)
        following.note(event, self)
        events.add(text, atUnixSeconds: seconds, kind: event.kind)
        if case .tableChanged(let epoch, let command) = event {
            learnPace(epoch, command)
            if instance.raft.role == .leader { HandOffMoment.reach(command) }
        }
        // A hand-off gets one line, except on a stopping node, where its end decides about items.
        if !event.continuesHandOff || instance.isLeaving { log(text, isWarning: event.isWarning) }
        if case .leaseHeld(true) = event {
            for warning in ignoredOptions { log(warning, isWarning: true) }
        }
    }

    /// Logs an event, unless it has repeated so often that it is only counted.
    func log(_ text: String, isWarning: Bool) {
        guard lines.shouldLog(text, isWarning: isWarning, at: now) else { return }
        node.logger.log(level: isWarning ? .warning : .notice, "\(text)")
    }

    /// Logs how often each suppressed line was repeated.
    func logRepetitions() {
        for line in lines.takeDue(at: now) {
            let times = line.count == 1 ? "once" : "\(line.count) times"
            node.logger.log(
                level: line.isWarning ? .warning : .notice,
                "\(line.text) (repeated \(times) within a minute)")
        }
    }

    /// The maximum number of names kept: twice the maximum cluster size.
    static let nameLimit = 2_048

    private func learnNames(from event: Event) {
        let name: String
        switch event {
        case .memberAdmitted(_, let member, _, _), .memberRefused(let member): name = member.name
        case .memberChanged(let member, _): name = member
        default: return
        }
        if memberNames.count >= Self.nameLimit { memberNames = [:] }
        memberNames[Member.id(ofName: name)] = name
    }

    // MARK: Wording

    /// Formats an event as one line; nil if another event already reports it.
    private func describe(_ event: Event) -> String? {
        switch event {
        case .founded(let cluster): "founded cluster \(hexadecimal(cluster))"
        case .clusterLearnt(let cluster): "joined cluster \(hexadecimal(cluster))"
        case .tableChanged(_, .join), .tableChanged(_, .admit): nil
        case .tableChanged(let epoch, let command): "epoch \(epoch): \(describe(command))"
        case .memberAdmitted(let epoch, let member, let former, let isDrained):
            "epoch \(epoch): \(member.change(from: former, isDrained: isDrained))"
        case .caughtUp(let epoch): "caught up to epoch \(epoch)"
        case .tableRestored(let epoch):
            "epoch \(epoch): this node has restored the table from a snapshot"
        case .leaderChanged(let leader, let term):
            leader.map { "\(name(of: $0)) is the leader in term \(term)" }
                ?? "no leader in term \(term): waiting for an election"
        case .votersChanged(let voters):
            "the voters are now \(voters.map { name(of: $0) }.joined(separator: ", "))"
        case .memberRefused(let member):
            "the ring has no room for \(member.name) with weight \(member.weight): reduce the"
                + " weights of all nodes"
        case .releaseRefused(let name):
            "\(name) cannot join: its release is too old; \(PeerVersions.upgradeAdvice)"
        case .memberChanged(let name, .left): "\(name) has left"
        case .memberChanged(let name, let status): "\(name) is \(status)"
        case .datagramsBlocked(let name, let address, let isBlocked):
            isBlocked
                ? "\(name) answers over TCP but not over UDP: is UDP port"
                    + " \(NodeAddress(text: address.text)?.port ?? 0) open?"
                : "\(name) answers over UDP again"
        case .deaf(let isDeaf):
            isDeaf
                ? "no other member is responding: check this node's network connection and DNS"
                : "other members are responding again"
        case .removalsFrozen(let isFrozen):
            isFrozen
                ? "more than half of the members are unresponsive: removals are suspended"
                : "most members respond again: removal of dead members has resumed"
        case .leaseHeld(let isHeld):
            isHeld ? "this node is serving its keys" : voterCount.whyNothingIsServed
        case .voteGivenUp: "this node has stopped voting"
        case .pinChanged(let command): describe(command)
        case .clientRoutingChanged(let routing): AfterOutageText.event(routing)
        case .steered(let change): describe(change)
        case .flushed(let prefixes):
            "keys were flushed on all nodes: "
                + prefixes.map { node.shownName($0) + "*" }.joined(separator: ", ")
        case .lockSeized(let name):
            "the lock \(node.shownName(name)) was taken from its holder"
        }
    }

    private func describe(_ command: Command) -> String {
        switch command {
        case .join(let member), .admit(let member): "\(member.name) joins"
        case .remove(let id, _, let departure): "\(name(of: id)) was removed: \(departure)"
        case .flush: "flush_all invalidated all items on all nodes"
        case .flushLater: "a flush_all with a delay was scheduled"
        case .flushPrefixes: "keys with some prefixes were flushed on all nodes"
        case .newEpoch: "started a new epoch for more item versions, or for a changed account"
        case .tell: "the list of members for clients was updated"
        case .answer(let softly): "outage answers are now \(softly ? "soft" : "errors")"
        case .failOver(let isFast):
            "the failover is now set to \(FailoverReport.word(isFast: isFast))"
        case .listWitnesses([]): "the fast failover has no witnesses, so the patient one applies"
        case .listWitnesses(let nodes):
            "the witnesses of the fast failover are now "
                + nodes.map { name(of: $0) }.sorted().joined(separator: ", ")
        case .followMode(let mode): "following the clients is now set to \(mode)"
        case .follow(.xxh3, _): "keys will return to placement by xxh3"
        case .follow(let function, _): "keys will move to where clients ask for them by \(function)"
        case .beginCrossing: "the crossing to another placement of keys has begun"
        case .endCrossing: "the crossing to another placement of keys is complete"
        case .backUp(let added, let removed): Self.backupChange(adding: added, removing: removed)
        case .backUpSessions(let added, let removed):
            Self.backupChange(adding: added, removing: removed)
                + (added.isEmpty ? ", because no key has it" : ", because the keys are sessions")
        case .resumeBackups(let node): "\(name(of: node)) is back, and keeps its backups"
        case .backup(let report, let owner) where report.status == .resumed:
            "\(name(of: owner)) has sent its returning backup node the changed items"
        case .backupRoles(let leaving):
            leaving.isEmpty
                ? "all nodes that own keys can be backup nodes"
                : "moving the backups off \(leaving.map { name(of: $0) }.joined(separator: ", "))"
        case .backup(let report, let owner) where report.status == .complete:
            "\(name(of: owner)) has sent all its backed-up items"
        case .backup(_, let owner):
            "\(name(of: owner)) gets another backup node, because its former one confirmed nothing"
        case .afterOutage(let setting): "after-outage is now \(setting.name)"
        case .discardItems(let address, let setting, let node):
            AfterOutageText.event(address, setting, hides: node != nil)
        case .discardAll(let member, let returned):
            AfterOutageText.event(keysOf: member, isLast: !returned.isEmpty)
        case .raiseGuestLimit: AfterOutageText.guestEvent
        case .directClients(let id): "\(name(of: id)) has clients other than near nodes"
        case .clientRouting(let routing): AfterOutageText.event(routing)
        case .retire(let id): "\(name(of: id)) is leaving for good"
        case .split(let mark): "an arc of the ring is split in two at \(node.shown(mark))"
        case .arrange(let change):
            "key ranges were split at \(change.cuts.count) keys;"
                + " \(change.overrides.count) ranges were assigned to a different owner"
        case .replicate(let mark, let replicas):
            replicas.isEmpty
                ? "the arc at \(node.shown(mark)) has no replicas any more"
                : "the arc at \(node.shown(mark)) is replicated on "
                    + replicas.map { name(of: $0) }.joined(separator: ", ")
        case .beginHandOff(let arcs, let source, let target, _):
            "moving \(arcs.count) \(arcs.count == 1 ? "arc" : "arcs")"
                + " from \(name(of: source)) to \(name(of: target))"
                + (move(command, epoch: 0, unixSeconds: 0).map { " (\($0.because))" } ?? "")
        case .switchHandOff(let id): "the keys of \(handOff(id)) have switched owners"
        case .switchQuickly(let id): "\(handOff(id)) has switched, after only the changed keys"
        case .endHandOff(let id): "\(handOff(id)) is complete"
        case .abortHandOff(let id): "\(handOff(id)) was aborted"
        case .beginCold(let id): "\(handOff(id)) lost its final updates: its keys will miss"
        case .pin(let pin):
            "the key \(node.shownName(pin.key)) is pinned with copies=\(pin.copies)"
        case .unpin(let key): "the key \(node.shownName(key)) is no longer pinned"
        case .steer(let change): describe(change)
        case .lock: "a lock was granted or released"
        }
    }

    private func handOff(_ id: UInt64) -> String { cluster.moves.withLock { $0.name(of: id) } }

    // MARK: Moves

    /// Records hand-offs and their reasons for `kiln why` and `kiln rebalance`.
    private func remember(_ command: Command, epoch: UInt64, unixSeconds: Int64) {
        if let move = move(command, epoch: epoch, unixSeconds: unixSeconds) {
            cluster.moves.withLock { $0.add(move) }
        }
        switch command {
        case .abortHandOff(let id): cluster.moves.withLock { $0.remove(id) }
        // The arcs of earlier hand-offs no longer tell which keys they moved.
        case .beginCrossing, .endCrossing: cluster.moves.withLock { $0 = [] }
        default: break
        }
    }

    /// The keys that a command hands off, and the reason; nil for other commands.
    private func move(_ command: Command, epoch: UInt64, unixSeconds: Int64) -> ArcMove? {
        guard case .beginHandOff(let arcs, let source, let target, let reason) = command else {
            return nil
        }
        return ArcMove(
            id: epoch, arcs: arcs, from: name(of: source), to: name(of: target), reason: reason,
            unixSeconds: unixSeconds)
    }

    // MARK: `kiln events`

    /// The latest events, as JSON.
    func history() -> JSONText {
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add(
            "events",
            events.merged(with: [flushEvents, hotKeyEvents]).map { event in
                var line = JSONText()
                line.add("time_unix_s", Int(event.unixSeconds))
                line.add("kind", event.kind.rawValue)
                line.add("text", event.text)
                if let hotKey = event.hotKey { line.add("hot_key", hotKey) }
                return line
            })
        return json
    }
}

extension Member {
    /// Describes how this member differs from `former`, its previous table entry (nil if new).
    package func change(from former: Member?, isDrained: Bool) -> String {
        guard let former else { return "\(name) joins, weight \(weight)" }
        var changes: [String] = []
        if former.bootID != bootID {
            changes.append(restartedInPlace ? "has restarted in place" : "has restarted")
        }
        if former.weight != weight {
            changes.append(
                isDrained && weight == 0
                    ? "is drained and owns no keys"
                    : "changed weight from \(former.weight) to \(weight)")
        }
        if former.client != client && client != peer {
            changes.append("serves clients at \(client.text) now")
        } else if former.client != former.peer && client == peer {
            changes.append("has closed its client port")
        }
        if former.peer != peer { changes.append("has the new peer address \(peer.text)") }
        if former.zone != zone { changes.append("is in zone \"\(zone)\" now") }
        return "\(name) "
            + (changes.isEmpty
                ? "has registered again, with the same address, weight and zone"
                : changes.joined(separator: ", "))
    }
}

extension Event {
    /// True if the event needs an operator's attention.
    fileprivate var isWarning: Bool {
        switch self {
        case .voteGivenUp, .removalsFrozen(true), .leaseHeld(false), .memberRefused, .deaf(true),
            .datagramsBlocked(_, _, true), .releaseRefused:
            true
        default: false
        }
    }

    /// True if the event is a routine step of a hand-off that has begun.
    fileprivate var continuesHandOff: Bool {
        switch self {
        case .tableChanged(_, .switchHandOff), .tableChanged(_, .endHandOff): true
        default: false
        }
    }

    /// The kind of the event.
    fileprivate var kind: EventKind {
        switch self {
        case .founded, .clusterLearnt, .caughtUp, .tableRestored: .cluster
        case .memberAdmitted, .memberRefused, .memberChanged, .removalsFrozen, .datagramsBlocked,
            .deaf, .releaseRefused:
            .member
        case .leaderChanged, .votersChanged, .voteGivenUp: .leader
        case .leaseHeld: .serving
        case .steered: .move
        case .pinChanged: .hotKey
        case .clientRoutingChanged: .cluster
        case .lockSeized: .lock
        case .flushed: .flush
        case .tableChanged(_, let command):
            switch command {
            case .join, .admit, .remove: .member
            case .discardItems(_, .keep, hidingAt: nil): .member
            case .flush, .flushPrefixes, .discardItems, .discardAll, .raiseGuestLimit: .flush
            case .newEpoch, .followMode, .tell, .answer, .afterOutage, .backUp, .backup,
                .backUpSessions, .resumeBackups, .backupRoles, .failOver, .listWitnesses:
                .cluster
            case .pin, .unpin: .hotKey
            case .lock: .lock
            default: .move
            }
        }
    }
}
