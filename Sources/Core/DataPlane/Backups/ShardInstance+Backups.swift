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
        // Backups arrive later than they were written, so their versions tell nothing of the time.
        if backups.sink.install(plan) { versions.times.removeAll() }
    }

    // MARK: The owner

    /// The prefix flush that the backup node must know before it stores this shard's items.
    public var requiredFlush: UInt64 {
        mutating get { flushes.latest }
    }

    /// Appends the next message for the backup node, or returns false if there is none now.
    ///
    /// - Parameters:
    ///   - streamCount: The number of shards on this node.
    ///   - mayScan: False if only changed keys may be sent.
    ///   - now: The current time.
    ///   - writer: Receives the message.
    /// - Returns: True if a message was appended.
    public mutating func composeBackup(
        of streamCount: Int, mayScan: Bool, at now: Instant, into writer: inout ByteWriter
    ) -> Bool {
        var header = HandOffHeader(
            .elements, id: 0, stream: index, of: streamCount, attempt: 0, number: 0)
        header.knownFlush = flushes.newest
        return backups.source.compose(
            header, &store, &fills, mayScan: mayScan, at: now, into: &writer)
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
    /// - Returns: True if the shard has the element's state, or no item at all.
    public mutating func applyBackup(
        _ reader: HandOffReader, in bytes: RawSpan, from owner: NodeID, requiredFlush: UInt64,
        at now: Instant
    ) -> Bool {
        guard acceptsBackup(reader.header, from: owner), let element = reader.element,
            flushes.newest >= requiredFlush, reader.header.knownFlush ?? 0 >= flushes.latest,
            element.kind == .removed || element.attributes.version.epoch <= epoch
        else { return false }
        let key = bytes.extracting(element.key)
        let hash = reader.hash
        guard let bound = backups.sink.plan?.bound(ofKept: key, hash) else { return false }
        _ = remoteCopies.forget(hash)
        store.noteChange(hash)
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
        receive(element, attributes, key, hash, bytes.extracting(element.value), at: now)
        return true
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
