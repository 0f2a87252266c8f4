// A shard's part in hand-offs, as the source and as the target.
import Coherence
import MemcacheProtocol
public import Placement
public import Primitives
import Storage

extension ShardInstance {
    // MARK: The source

    /// Starts sending arcs to another node, unless this hand-off has already started.
    ///
    /// From now on the shard records which keys of the arcs change.
    ///
    /// - Parameters:
    ///   - id: The hand-off ID.
    ///   - arcs: The arcs to move.
    ///   - backedUp: The keys that the target gets as a backup node instead.
    ///   - inheritedSince: The epoch since which this node has held the arcs that the target owned
    ///     before, or nil if the target owned none of them.
    ///   - mayBeQuick: True if the table allows a quick return.
    ///   - streamCount: The number of shards on this node.
    public mutating func beginHandOff(
        _ id: UInt64, _ arcs: ArcSet, without backedUp: BackupList = BackupList(),
        inheritedSince: UInt64? = nil, mayBeQuick: Bool = false, of streamCount: Int
    ) {
        guard !handOffs.contains(where: { $0.id == id }) else { return }
        let moved = MovedKeys(arcs: arcs, backedUp: backedUp, inheritedSince: inheritedSince)
        handOffs.append(HandOffSource(id, moved, stream: index, of: streamCount))
        if mayBeQuick { handOffs[handOffs.count - 1].quick = .awaitingRole }
        isHandingOff = true
    }

    /// Records that all event loops have stopped serving a hand-off's arcs, so their keys can no
    /// longer change.
    public mutating func finishHandOff(_ id: UInt64) {
        guard let place = place(of: id) else { return }
        let arcs = handOffs[place].arcs
        handOffs[place].finish(fences: fences.tokens(in: arcs), floor: fences.floor)
    }

    /// Ends an outgoing hand-off, whether it succeeded or was cancelled.
    ///
    /// If another node now owns the arcs, their items are purged.
    public mutating func endHandOff(_ id: UInt64) {
        guard let place = place(of: id) else { return }
        let ended = handOffs.remove(at: place)
        isHandingOff = !handOffs.isEmpty || store.isReopening
        if ended.isFinishing { clean(ended.arcs) }
    }

    /// Restarts the stream after the link to the target broke.
    public mutating func restartHandOff(_ id: UInt64) {
        if let place = place(of: id) { handOffs[place].restart() }
    }

    /// Handles a reply from the target.
    public mutating func handleHandOffAnswer(_ answer: HandOffHeader) {
        if let place = place(of: answer.id) { handOffs[place].handleReply(answer) }
    }

    /// Appends the next message for the target, if there is anything to send.
    ///
    /// - Parameters:
    ///   - id: The hand-off ID.
    ///   - now: The current time.
    ///   - writer: Receives the message.
    /// - Returns: Whether a message was appended and, if not, when to call again.
    public mutating func composeHandOff(
        _ id: UInt64, at now: Instant, into writer: inout ByteWriter
    ) -> HandOffSource.Step {
        guard let place = place(of: id), continueQuickReturn(at: place) else { return .idle }
        let isBackedUp =
            handOffs[place].isFinishing && backups.source.hasConfirmed(handOffs[place].arcs)
        return handOffs[place].compose(
            &store, &fills, changes, knownFlush: flushes.newest, awaitedFlush: flushes.latest,
            isBackedUp: isBackedUp,
            at: now, into: &writer)
    }

    /// Returns the state of an outgoing hand-off, or nil if there is none with this ID.
    public mutating func handOff(_ id: UInt64) -> HandOffSource? {
        place(of: id).map { handOffs[$0] }
    }

    /// Returns true once so little remains to be sent that ownership of the arcs can be switched.
    public mutating func isCaughtUp(_ id: UInt64) -> Bool {
        // Replies that wait for the arcs' backup must be released while this node owns the arcs.
        guard !backups.source.isChanging, let place = place(of: id) else { return false }
        return handOffs[place].isCaughtUp && (!handOffs[place].quick.hasList || hasSentList(id))
    }

    /// Returns true while the keys of a hand-off change faster than they are sent.
    public mutating func isFallingBehind(_ id: UInt64) -> Bool {
        place(of: id).map { handOffs[$0].isFallingBehind } ?? false
    }

    /// Returns true once the target has acknowledged the whole hand-off, including the last change.
    public mutating func isDelivered(_ id: UInt64) -> Bool {
        place(of: id).map { handOffs[$0].isFinishing && handOffs[$0].isOver } ?? false
    }

    private mutating func place(of id: UInt64) -> Int? { handOffs.firstIndex { $0.id == id } }

    /// Returns true if writes to a key should wait because its hand-off cannot keep up.
    public mutating func isFallingBehind(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        handOffs.contains { $0.isFallingBehind && $0.moved.contains(key, hash) }
    }

    // MARK: The target

    /// Starts receiving arcs, unless this hand-off has already started or ended.
    ///
    /// The source can be several routing tables ahead, so the next table installed here may still
    /// list a hand-off that has ended. The shard keeps its existing items in the arcs until
    /// ``beginPurge(_:keeping:)``.
    ///
    /// - Parameters:
    ///   - id: The hand-off ID.
    ///   - arcs: The incoming arcs.
    ///   - minVersion: Returns the lowest valid version of a key at the source.
    public mutating func beginReceiving(
        _ id: UInt64, _ arcs: ArcSet,
        notBefore minVersion: @escaping @Sendable (RawSpan, KeyHash) -> Version = { _, _ in .lowest
        }
    ) {
        guard sink?.id != id, id > lastReceived else { return }
        // Cancel pending purges of the incoming arcs, which would remove the received items.
        cleanings.removeAll { $0.arcs.overlaps(arcs) }
        stopServingCopies(in: arcs)
        versions.times.removeAll()
        sink = HandOffSink(id, arcs, minVersion: minVersion)
    }

    /// Applies a newer table's bounds to the items that are still to arrive.
    ///
    /// A new version must not reveal an item that the table has invalidated, or that was written
    /// before `newestBound`, the latest of its address bounds.
    public mutating func raiseBounds(
        ofReceiving id: UInt64, newestBound: UInt64 = 0,
        to minVersion: @escaping @Sendable (RawSpan, KeyHash) -> Version
    ) {
        guard sink?.id == id else { return }
        sink = sink?.with(minVersion: minVersion)
        sink?.newestBound = newestBound
    }

    /// Starts purging the shard's items in the incoming arcs, except for `kept`, unless the purge
    /// has already started.
    public mutating func beginPurge(_ id: UInt64, keeping kept: KeptItems?) {
        guard let arcs = sink?.arcs, sink?.id == id, sink?.purge == nil else { return }
        sink?.purge = Purge(arcs, keeping: kept)
    }

    /// Returns true once the shard has purged its old items in the arcs and the source may send.
    ///
    /// The shard must also have adopted the hand-off's epoch. Otherwise it could give a received
    /// item a version below the arc's new lowest valid version.
    public mutating func isReadyToReceive(_ id: UInt64) -> Bool {
        epoch >= id && sink.map { $0.id == id && $0.isPurged } ?? false
    }

    /// Starts or restarts one of the source's streams.
    public mutating func openStream(_ header: HandOffHeader) {
        if sink?.id == header.id { sink?.open(header) }
    }

    /// Returns true if a message from the source belongs to the current attempt of its stream.
    ///
    /// The final message of an earlier attempt must be ignored, because messages before it were
    /// skipped.
    public mutating func isCurrentAttempt(_ header: HandOffHeader) -> Bool {
        sink?.accepts(header) ?? false
    }

    /// Ends an incoming hand-off, after which the source's messages are ignored.
    ///
    /// - Parameters:
    ///   - id: The hand-off ID.
    ///   - isDelivered: True if this node now owns the arcs. If false, the received items are
    ///     purged.
    public mutating func endReceiving(_ id: UInt64, isDelivered: Bool) {
        guard let ended = sink, ended.id == id else { return }
        sink = nil
        lastReceived = id
        // Cancel fetches sent while another node owned the arcs, so that no late copy is stored.
        stopServingCopies(in: ended.arcs)
        guard !isDelivered else { return }
        backups.sink.hasItemsOfAbsence = false
        // The next table may still make the old backed-up items of a quick return valid.
        if !ended.keepsAll { clean(ended.arcs) }
    }

    /// Returns true while a key is being handed off to this node.
    ///
    /// No copy of the key may be stored during that time.
    mutating func isBeingReceived(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        sink?.arcs.contains(key, hash) ?? false
    }

    /// Applies one element of a hand-off message.
    ///
    /// - Parameters:
    ///   - reader: A reader positioned at the element.
    ///   - bytes: The message.
    ///   - now: The current time.
    /// - Returns: False if the element is not part of the current hand-off and attempt.
    public mutating func apply(
        _ reader: HandOffReader, in bytes: RawSpan, at now: Instant
    ) -> Bool {
        // Move the sink out for the call, because a copy would retain all its parts for each item.
        guard let sink = sink.take() else { return false }
        defer { self.sink = sink }
        guard sink.accepts(reader.header), let element = reader.element else { return false }
        let key = bytes.extracting(element.key)
        let hash = reader.hash
        switch element.kind {
        case .fence: fences.raise(hash.value, to: element.attributes.version.value)
        case .fenceFloor: fences.raiseFloor(to: element.attributes.version.value)
        case .removed, .item:
            guard sink.arcs.contains(key, hash) else { return false }
            guard element.kind == .item else {
                drop(key, hash, at: now)
                return true
            }
            // The source may have sent the item before it learned of a flush.
            let isFlushed =
                reader.header.knownFlush.map { store.isFlushed(key, after: $0) } ?? false
            guard !isFlushed, !element.attributes.expiry.hasPassed(at: now),
                let attributes = adjusted(element.attributes, key, hash, sink)
            else {
                drop(key, hash, at: now)
                return true
            }
            receive(element, attributes, key, hash, bytes.extracting(element.value), at: now)
        }
        return true
    }

    /// Stores an item from another node, and returns false if it does not fit.
    @discardableResult
    mutating func receive(
        _ element: HandOffElement, _ attributes: ItemAttributes, _ key: RawSpan, _ hash: KeyHash,
        _ value: RawSpan, at now: Instant
    ) -> Bool {
        do {
            try store.putCopy(
                key, hash: hash, value: value, attributes: attributes, wasRead: element.wasRead,
                at: now)
            if let lease = element.lease { fills.receive(hash, attributes.cas, lease, at: now) }
            return true
        } catch {
            // Any item already stored for this key is stale.
            drop(key, hash, at: now)
            return false
        }
    }

    mutating func drop(_ key: RawSpan, _ hash: KeyHash, at now: Instant) {
        if let item = store.find(key, hash: hash, at: now, notBefore: .lowest) {
            store.remove(item)
        }
    }

    // MARK: Purging

    /// Schedules an incremental purge of the items in arcs that this node does not own.
    private mutating func clean(_ arcs: ArcSet) {
        // Purge only old versions, so that new items survive if the node regains the arcs without a
        // hand-off.
        cleanings.append(Purge(arcs, below: Version(epoch: epoch + 1, counter: 0)))
    }

    /// True until the shard has purged its old items in the incoming arcs.
    ///
    /// This includes the time spent waiting to learn which items it may keep.
    public var awaitsPurge: Bool {
        mutating get { sink.map { !$0.isPurged } ?? false }
    }

    /// Runs one step of a pending purge, and returns false if there is nothing to do.
    public mutating func stepPurge(at now: Instant) -> Bool {
        // Wait until the items from before the restart are loaded, because the purge may keep some.
        if store.isReopening { return false }
        // Items that survive the purge get the version at which this node lost their arc. Wait
        // until the shard issues higher versions, so that a later flush invalidates these items
        // too.
        if let purge = sink?.purge, !purge.isDone, purge.keptEpoch <= epoch {
            sink?.purge?.step(&store, sparing: backups.sink.plan, at: now)
            if let done = sink?.purge, done.isDone { keptItems &+= UInt64(done.keptCount) }
            return true
        }
        guard !cleanings.isEmpty else { return false }
        cleanings[0].step(&store, sparing: backups.sink.plan, at: now)
        if cleanings[0].isDone { cleanings.removeFirst() }
        return true
    }

    // MARK: Restamping

    /// Gives the next valid items below a version a new one, so that they outlive the merging of
    /// arc records at the beginning and the end of a crossing.
    ///
    /// An item's CAS rises once, as after a write. No invalid item becomes valid: only what may be
    /// served now is restamped, and any later flush or move invalidates the new version too.
    ///
    /// - Parameters:
    ///   - sweep: The position in this shard, which must issue versions at or above `floor`.
    ///   - floor: The lowest version that needs no restamping.
    ///   - now: The current time.
    ///   - notBefore: Returns a key's lowest valid version, or nil if this node may not serve it.
    public mutating func restamp(
        _ sweep: inout Sweep, below floor: Version, at now: Instant,
        notBefore: (RawSpan, KeyHash) -> Version?
    ) {
        let epoch = epoch
        let count = sweep.step(&store, at: now) { item in
            let key = item.keyBytes
            let attributes = item.attributes
            guard attributes.version < floor, case let hash = KeyHash(of: key.bytes),
                let bound = notBefore(key.bytes, hash), attributes.version >= bound
            else { return .keep }
            // Copies and backups show the old CAS, and a fill lease has it as its token.
            let keepsCAS =
                attributes.state.isLeased || rounds.isKept(hash)
                || backups.source.covers(key.bytes, hash)
            return .restamp(attributes.version.restamped(in: epoch), keepsCAS: keepsCAS)
        }
        guard count > 0 else { return }
        // An owed delete must not conclude from the counter that the epoch has no value yet.
        versions.counter += UInt64(count)
        versions.times.removeAll()
    }
}

extension HandOffSource {
    /// The result of ``ShardInstance/composeHandOff(_:at:into:)``.
    public enum Step: Equatable, Sendable {
        /// A message was appended.
        case composed
        /// No message was appended, but the scan is unfinished, so call again.
        case unfinished
        /// There is nothing to send until the target replies or a key changes.
        case idle
    }
}
