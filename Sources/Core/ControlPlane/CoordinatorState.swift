// The replicated state machine: the routing table and the other state that commands change.

public import Placement
public import Primitives

/// The state that all nodes agree on.
///
/// Applying a command is a pure function of the state and the command, so equal logs give equal
/// states.
public struct CoordinatorState: Equatable, Sendable {
    /// The cluster's ID; 0 for a node that has not joined one.
    public private(set) var cluster: UInt64 = 0
    /// Members, ring, overrides and arc history; nil before the cluster is founded.
    public private(set) var topology: Topology?
    /// Prefix flushes that some member may not have applied yet.
    public private(set) var flushes = FlushMemory()
    /// The flush that is due later, if any.
    public private(set) var delayedFlush: DelayedFlush?
    /// The nodes that `kiln forget` has removed and that no new node has replaced, oldest first.
    public private(set) var forgotten: [NodeID] = []
    /// The pinned keys.
    public private(set) var pins = PinTable()
    /// The operators' overrides of rebalancing.
    public private(set) var operatorOverrides = OperatorOverrides()
    /// The held locks and their waiters.
    public private(set) var locks = LockTable()
    /// The client addresses of removed members and of their successors.
    public private(set) var addresses = AddressBook()
    /// The backups that are complete.
    public private(set) var backups = BackupProgress()
    /// The prefixes that the cluster has backed up by itself, and those that it must not.
    public private(set) var automaticBackups = AutomaticBackups()

    /// Creates the empty state of a node without a cluster.
    public init() {}

    /// Creates the initial state of a new cluster.
    ///
    /// - Throws: ``PlacementError`` if `founder` alone cannot form a table, as with weight 0.
    public init(
        founding cluster: UInt64, _ founder: Member, _ ring: RingSettings
    ) throws(PlacementError) {
        self.cluster = cluster
        topology = try Topology(founding: [founder], ring: ring)
    }

    /// Applies a command.
    public mutating func apply(_ command: Command) -> Outcome {
        guard let topology else { return .unchanged(.noCluster) }
        if let outcome = applyBesideTable(command, topology.epoch) { return outcome }
        defer {
            noteForgotten(command)
            automaticBackups.note(command, from: topology, to: self.topology ?? topology)
        }
        do throws(PlacementError) {
            guard let next = try topology.after(command, backups)?.reviewingBackups(after: topology)
            else {
                return .unchanged(.outdated)
            }
            self.topology = next.reviewingWitnesses()
            if next.ring.backups != topology.ring.backups { backups.removeCounts() }
            addresses.note(command, topology)
            if command == .flush { delayedFlush = nil }
            operatorOverrides.removeDrains { next.isMember($0.member, bootID: $0.bootID) }
            locks.dropWaiters { next.isMember($0.node, bootID: $0.bootID) }
            return .changed(epoch: next.epoch)
        } catch { return .unchanged(.impossible) }
    }

    /// Bans a node after `kiln forget`, which mostly finds it removed already.
    private mutating func noteForgotten(_ command: Command) {
        if let member = command.newcomer, topology?.memberIndex(of: member.id) != nil {
            forgotten.removeAll { $0 == member.id }
        }
        guard case .remove(let node, _, .forgotten) = command,
            topology?.memberIndex(of: node) == nil
        else { return }
        forget(node)
        if addresses.lists(node) { addresses.retire(node) }
    }

    private mutating func forget(_ node: NodeID) {
        forgotten = forgotten.filter { $0 != node }.suffix(AddressBook.limit - 1) + [node]
    }

    /// Applies a prefix flush, leaving the routing table unchanged.
    ///
    /// - Parameters:
    /// - prefixes: The prefixes; empty to only prune swept flushes.
    /// - swept: All members have swept the flushes up to this log index.
    /// - index: The entry's log index, which is the flush's number.
    /// - Returns: The outcome.
    public mutating func flush(
        _ prefixes: [[UInt8]], sweptThrough swept: UInt64, at index: UInt64
    ) -> Outcome {
        guard let topology else { return .unchanged(.noCluster) }
        let hasRoom = flushes.add(prefixes, number: index, sweptThrough: swept, topology)
        return hasRoom ? .changed(epoch: topology.epoch) : .unchanged(.tooManyFlushes)
    }

    /// Applies a lock command.
    ///
    /// - Parameters:
    /// - command: The command.
    /// - index: The entry's log index, which is the token of any lock that it grants.
    /// - grants: Receives the waiters that now hold a lock.
    /// - Returns: The outcome.
    public mutating func apply(
        _ command: LockCommand, at index: UInt64, grants: inout [LockTable.Grant]
    ) -> LockTable.Outcome {
        guard let topology else { return .stranger }
        return locks.apply(
            command, at: index, isPresent: { topology.isMember($0.node, bootID: $0.bootID) },
            grants: &grants)
    }

    /// Applies a command that leaves the routing table unchanged; nil for any other command.
    private mutating func applyBesideTable(_ command: Command, _ epoch: UInt64) -> Outcome? {
        var reason: Outcome.Reason?
        switch command {
        case .flushLater(let flush): delayedFlush = flush
        case .pin(let pin): reason = pins.set(pin)
        case .unpin(let key): reason = pins.remove(key)
        case .steer(let change): reason = operatorOverrides.apply(change)
        case .clientRouting(let routing) where topology?.followMode != .off:
            addresses.routing = routing
        case .retire(let node): addresses.retire(node)
        case .directClients(let node): addresses.recordClients(at: node)
        case .backUp where topology?.mayChangeBackupList == false,
            .backUpSessions where topology?.mayChangeBackupList == false:
            reason = .switching
        case .backup(let report, let owner)
        where report.status == .counted
            || report.status == .complete && topology?.hasBackupRoles == false:
            let isCurrent = topology.map { backups.record(report, of: owner, $0) }
            reason = isCurrent == true ? nil : .outdated
        default: return nil
        }
        return reason.map { .unchanged($0) } ?? .changed(epoch: epoch)
    }
}

extension Topology {
    fileprivate func isMember(_ node: NodeID, bootID: UInt64) -> Bool {
        memberIndex(of: node).map { members[$0].bootID == bootID } ?? false
    }

    /// Returns the topology after `command`; nil if it changes nothing.
    fileprivate func after(_ command: Command, _ progress: BackupProgress) throws(PlacementError)
        -> Topology?
    {
        switch command {
        case .join(let member):
            guard let members = with(member) else { return nil }
            return try changing(members: members)
        case .admit(let member):
            guard let members = with(member) else { return nil }
            return try changing(members: members, overrides: keepingOwners(members))
        case .remove(let id, let bootID, let departure):
            guard let index = memberIndex(of: id), members[index].bootID == bootID else {
                return nil
            }
            if departure == .silent { return try losingEarly(members[index]) }
            return departure.mayReturn
                ? try losing(id) : try changing(members: members.filter { $0.id != id })
        case .flush: return try flushed()
        case .newEpoch: return try inNextEpoch()
        case .tell(let addresses): return try withReportedAddresses(addresses)
        // Start an epoch even if nothing changes, because older releases see a `newEpoch`.
        case .answer(let softly): return try answering(softly: softly)
        case .failOver(let isFast): return try failingOver(fast: isFast)
        case .listWitnesses(let nodes): return try listing(witnesses: nodes)
        case .followMode(let mode): return try setting(mode)
        case .follow(let function, let homes): return try following(function, homes)
        case .beginCrossing(let epoch): return try Relabelling(self).beginning(asOf: epoch)
        case .endCrossing(let epoch): return try Relabelling(self).ending(asOf: epoch)
        case .afterOutage(let setting): return try setting.applied(to: self)
        case .discardItems(let address, let setting, let node):
            let next = try AddressKeys(of: address.member, in: self)
                .discarding(setting, mayReturn: !address.isOpen)
            return node.map(next.hidingOlderValues) ?? next
        case .discardAll(let member, _):
            return try AddressKeys(of: member, in: self).discarding(.forget, mayReturn: false)
        case .raiseGuestLimit: return try raisingGuestLimit()
        case .backUp(let added, let removed), .backUpSessions(let added, let removed):
            return try backingUp(adding: added, removing: removed)
        case .resumeBackups(let node): return try resumingBackups(on: node)
        case .backup(let report, let owner) where report.status == .resumed:
            return try restoringRoles(report.id, of: owner)
        case .backup(let report, let owner) where report.status == .complete:
            return try completingBackup(report.id, of: owner)
        case .backup(let report, let owner):
            return try replacingBackup(report.id, of: owner, node: report.node)
        case .backupRoles(let leaving):
            return try assigningBackupRoles(avoiding: leaving, copied: progress.completed)
        case .split(let mark): return try split(at: mark)
        case .arrange(let change): return try arranged(change)
        case .replicate(let mark, let replicas): return try replicating(mark, on: replicas)
        case .beginHandOff(let arcs, let source, let target, _):
            return try beginningHandOff(of: arcs, from: source, to: target)
        case .switchHandOff(let id): return try switchingHandOff(id)
        case .switchQuickly(let id): return try switchingQuickly(id)
        case .endHandOff(let id): return try endingHandOff(id)
        case .abortHandOff(let id): return try abortingHandOff(id)
        case .beginCold(let id): return try startingEmpty(id)
        case .flushPrefixes, .pin, .unpin, .steer, .lock, .clientRouting, .retire, .directClients,
            .flushLater:
            return nil
        }
    }

    /// Returns the member list with `member` added or updated; nil if nothing would change or the
    /// member's boot ID is outdated.
    private func with(_ member: Member) -> [Member]? {
        guard !members.contains(where: { $0.isSame(as: member) }) else { return nil }
        if let present = memberIndex(of: member.id) {
            guard members[present].bootID <= member.bootID else { return nil }
        }
        return members.filter { $0.id != member.id } + [member]
    }
}

// In Protobuf's wire format; the schema is CoordinatorState in proto/control.proto.
extension CoordinatorState {
    /// The state as the bytes of a snapshot.
    public var protobuf: [UInt8] {
        var writer = ProtobufWriter(capacity: 1_024)
        writer.fixed64(cluster, field: 1)
        if let topology { writer.bytes(topology.protobuf, field: 2) }
        for address in addresses.entries { writer.part(address, field: 32) }
        writer.varint(UInt64(addresses.routing.rawValue), field: 34)
        for node in addresses.retired { writer.presentFixed64(node.value, field: 35) }
        for entry in backups.entries { writer.part(entry, field: 36) }
        for node in addresses.failed { writer.presentFixed64(node.value, field: 37) }
        for node in addresses.withClients { writer.presentFixed64(node.value, field: 38) }
        for prefix in automaticBackups.prefixes { writer.presentBytes(prefix, field: 39) }
        for prefix in automaticBackups.declined { writer.presentBytes(prefix, field: 40) }
        for node in forgotten { writer.presentFixed64(node.value, field: 41) }
        if let delayedFlush { writer.part(delayedFlush, field: 45) }
        for pin in pins.pins { writer.part(pin, field: 50) }
        for change in operatorOverrides.changes {
            writer.part(WrittenOverride(change), field: 55)
        }
        for lock in locks.locks { writer.part(lock, field: 60) }
        // Write this field even if it is empty, because a missing field means that an older release
        // wrote the snapshot.
        writer.part(flushes, field: 65)
        return writer.bytes
    }

    /// Reads a snapshot; empty bytes give the empty state.
    ///
    /// - Parameters:
    /// - bytes: The snapshot.
    /// - index: The snapshot's last log index. If an older release wrote it, the prefix flushes up
    ///   to that index are unknown.
    /// - Throws: ``PlacementError`` if the bytes are not a valid state.
    public init(snapshot bytes: [UInt8], at index: UInt64 = 0) throws(PlacementError) {
        var reader = ProtobufReader(bytes)
        var content: [UInt8]?
        flushes = FlushMemory(forgottenThrough: index)
        do throws(ProtobufError) {
            while let field = try reader.nextField() {
                switch field.number {
                case 1: cluster = try reader.fixed64(field)
                case 2: content = try reader.bytes(field, limit: bytes.count)
                case 32: addresses.record(try reader.part(field))
                case 34:
                    let code = UInt8(exactly: try reader.varint(field))
                    addresses.routing = code.flatMap(ClientRouting.init) ?? .unknown
                case 35: addresses.retire(NodeID(try reader.fixed64(field)))
                case 36:
                    try reader.expectRoom(
                        in: backups.entries.count, limit: HashRing.memberLimit, field)
                    backups.entries.append(try reader.part(field))
                case 37: addresses.recordFailure(of: NodeID(try reader.fixed64(field)))
                case 38: addresses.recordClients(at: NodeID(try reader.fixed64(field)))
                case 39:
                    automaticBackups.add(try reader.bytes(field, limit: BackupList.prefixLimit))
                case 40:
                    automaticBackups.decline(try reader.bytes(field, limit: BackupList.prefixLimit))
                case 41: forget(NodeID(try reader.fixed64(field)))
                case 45: delayedFlush = try reader.part(field) as DelayedFlush
                // Invalid pins and overrides are dropped.
                case 50: _ = pins.set(try reader.part(field))
                case 55:
                    let written: WrittenOverride = try reader.part(field)
                    if let change = written.change { _ = operatorOverrides.apply(change) }
                case 60: locks.restore(try reader.part(field))
                case 65: flushes = try reader.part(field)
                default: try reader.skip(field)
                }
            }
        } catch { throw .unreadable(error) }
        if let content { topology = try Topology(protobuf: content) }
    }
}
