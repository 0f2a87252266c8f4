// A shard's part in backups, as the owner and as the backup node.
import Coherence
import Placement
public import Primitives
import Storage

extension ShardInstance {
    /// Takes the plan of a routing table, unless another loop has installed it or a newer one.
    public mutating func install(_ plan: BackupPlan) {
        guard plan.table.epoch > backups.sink.plan?.table.epoch ?? 0 else { return }
        backups.source.install(plan)
        if let prefixes = plan.reservedPrefixes { store.setReservedPrefixes(prefixes) }
        store.identifySecondCopies { plan.isSecondCopy($0.bytes) }
        if !plan.table.topology.hasBackupRoles { backups.receipts.removeAll(in: plan.table.epoch) }
        // Backups arrive later than they were written, so their versions tell nothing of the time.
        if backups.sink.install(plan) { versions.times.removeAll() }
    }

    // MARK: The owner

    /// The prefix flush that the backup node must know before it stores this shard's items.
    public var requiredFlush: UInt64 {
        mutating get { flushes.latest }
    }

    /// Has a key sent that a client has read, if a crash may have kept its item from a backup node.
    public mutating func confirmIfInDoubt(_ key: RawSpan, _ hash: KeyHash) {
        if backups.source.doubts(key, hash) { backups.source.recordChange(key, hash, in: epoch) }
    }

    /// Has the next keys sent that a returning backup node has missed.
    public mutating func queueMissedChanges() { backups.source.queueMissedChanges(in: epoch) }

    /// Keeps the receipt of a write that has just run, and has it sent to the backup nodes.
    public mutating func keepReceipt(
        _ id: UInt64, reply: UnsafeRawBufferPointer?, _ key: RawSpan, _ hash: KeyHash,
        at now: Instant
    ) {
        guard backups.sink.plan?.table.topology.hasBackupRoles == true else { return }
        WriteReceipts.encode(id, reply: reply) { receipt in
            backups.receipts.add(receipt, at: now)
            backups.source.send(receipt: receipt, key, hash, in: epoch)
        }
    }

    /// Frees old receipts, and begins a count if one is due; the event loop has `shards` shards.
    public mutating func tendBackups(of shards: Int, at now: Instant) {
        backups.receipts.expire(at: now)
        guard store.loading != .running else { return }
        backups.source.beginDueScans(buckets: store.bucketCount * shards, at: now)
    }

    /// Appends the next message for a backup node, or returns false if there is none now.
    ///
    /// - Parameters:
    ///   - node: The backup node.
    ///   - streamCount: The number of shards on this node.
    ///   - mayScan: False if only changed keys may be sent.
    ///   - now: The current time.
    ///   - writer: Receives the message.
    /// - Returns: True if a message was appended.
    public mutating func composeBackup(
        for node: NodeID, of streamCount: Int, mayScan: Bool, at now: Instant,
        into writer: inout ByteWriter
    ) -> Bool {
        var header = HandOffHeader(
            .elements, id: 0, stream: index, of: streamCount, attempt: 0, number: 0)
        header.knownFlush = flushes.newest
        return backups.source.compose(
            header, for: node, &store, &fills, mayScan: mayScan, at: now, into: &writer)
    }

    // MARK: The backup node

    /// Stores one element of a backup message, or returns false if the owner must send it again.
    ///
    /// The two shards must know the same prefix flushes, and this one must issue versions that are
    /// at least as new. Otherwise a flush would miss the item, or remove one that came after it.
    ///
    /// - Parameters:
    ///   - reader: A reader positioned at the element.
    ///   - bytes: The message.
    ///   - owner: The sender.
    ///   - requiredFlush: The sender's ``requiredFlush``.
    ///   - now: The current time.
    ///   - missing: Receives the key's prefix if the item does not fit (``BackupTally``).
    /// - Returns: True if the shard has the element's state, or no item at all.
    public mutating func applyBackup(
        _ reader: HandOffReader, in bytes: RawSpan, from owner: NodeID, requiredFlush: UInt64,
        at now: Instant, missing: inout [UInt8]
    ) -> Bool {
        guard acceptsBackup(reader.header, from: owner), let element = reader.element,
            flushes.newest >= requiredFlush, reader.header.knownFlush ?? 0 >= flushes.latest,
            element.kind == .removed || element.attributes.version.epoch <= epoch
        else { return false }
        let key = bytes.extracting(element.key)
        let hash = reader.hash
        guard let plan = backups.sink.plan, let role = plan.role(ofKept: key, hash) else {
            return false
        }
        let bound = max(role.bound, plan.table.minVersion(of: key, hash))
        if !element.receipts.isEmpty {
            bytes.extracting(element.receipts).withUnsafeBytes { backups.receipts.add($0, at: now) }
        }
        _ = remoteCopies.remove(hash)
        store.noteChange(key, hash)
        backups.storedCount &+= 1
        var attributes = element.attributes
        guard element.kind == .item, attributes.version >= max(bound, store.minVersion),
            !attributes.expiry.hasPassed(at: now)
        else {
            drop(key, hash, at: now)
            return true
        }
        if !keepsVersion(attributes.version, of: key) {
            attributes.restamp(to: mint(), keepsCAS: true)
        }
        // An item from before a crash may refer to a value that never reached the flash file.
        if role.state == .doubtful || role.state == .filling { drop(key, hash, at: now) }
        if !receive(element, attributes, key, hash, bytes.extracting(element.value), at: now),
            let prefix = plan.table.topology.ring.backups.index(of: key)
        {
            missing.append(UInt8(prefix))
        }
        return true
    }

    /// Answers for one key of a count: nil if the shard has its item, else see ``BackupTally``.
    ///
    /// `epoch` is that of the owner's table. Only equal tables and flushes give a true answer.
    public mutating func countBackup(
        _ reader: HandOffReader, in bytes: RawSpan, epoch: UInt64, at now: Instant
    ) -> UInt8? {
        guard let plan = backups.sink.plan, plan.table.epoch == epoch, store.loading != .running,
            reader.header.knownFlush ?? 0 >= flushes.latest, let element = reader.element
        else { return BackupTally.unknown }
        let key = bytes.extracting(element.key)
        if let bound = plan.bound(ofKept: key, reader.hash),
            store.find(key, hash: reader.hash, at: now, notBefore: bound) != nil
        {
            return nil
        }
        return plan.table.topology.ring.backups.index(of: key).map { UInt8($0) }
    }

    /// Returns true if this node is ready for a message's backup, and the message is not outdated.
    public mutating func acceptsBackup(_ header: HandOffHeader, from owner: NodeID) -> Bool {
        epoch >= header.id && backups.sink.accepts(header, from: owner)
    }

    /// Frees some items of backups that this node no longer keeps.
    public mutating func stepBackupSweep(at now: Instant) {
        backups.sink.stepSweep(&store, at: now)
    }
}
