// A shard's part when arcs go to another node, or come from one.
import Coherence
import MemcacheProtocol
public import Placement
public import Primitives
import Storage

extension ShardInstance {
    // MARK: The source

    /// Begins to give arcs away; nothing where it has begun.
    ///
    /// From now on the shard notes which keys of the arcs change.
    ///
    /// - Parameters:
    ///   - id: The hand-off.
    ///   - arcs: The arcs that move.
    ///   - inheritedSince: Since which epoch this node has had what of them was the target's
    ///     before; nil where nothing was.
    ///   - streamCount: The number of shards of the node.
    public mutating func beginHandOff(
        _ id: UInt64, _ arcs: ArcSet, inheritedSince: UInt64? = nil, of streamCount: Int
    ) {
        guard !handOffs.contains(where: { $0.id == id }) else { return }
        handOffs.append(
            HandOffSource(
                id, arcs, inheritedSince: inheritedSince, stream: index, of: streamCount))
        isHandingOff = true
    }

    /// Nothing of the arcs is served here any more, by any loop: what is left is the last.
    public mutating func finishHandOff(_ id: UInt64) {
        guard let place = place(of: id) else { return }
        let arcs = handOffs[place].arcs
        handOffs[place].finish(fences: fences.tokens(in: arcs), floor: fences.floor)
    }

    /// The hand-off is over, one way or the other.
    ///
    /// Where the arcs are another node's now, their items are let go.
    public mutating func endHandOff(_ id: UInt64) {
        guard let place = place(of: id) else { return }
        let ended = handOffs.remove(at: place)
        isHandingOff = !handOffs.isEmpty || store.isReopening
        if ended.isFinishing { clean(ended.arcs) }
    }

    /// The link to the target has broken.
    public mutating func restartHandOff(_ id: UInt64) {
        if let place = place(of: id) { handOffs[place].restart() }
    }

    /// The target has answered.
    public mutating func takeHandOffAnswer(_ answer: HandOffHeader) {
        if let place = place(of: answer.id) { handOffs[place].take(answer) }
    }

    /// Appends the next message for the target, if there is something to say.
    ///
    /// - Parameters:
    ///   - id: The hand-off's number.
    ///   - isShort: True if the target reads elements in their short form.
    ///   - tellsFlushes: True if it reads which flushes of prefixes this node knows of.
    ///   - now: The time.
    ///   - writer: Receives the message.
    /// - Returns: The result of the call.
    public mutating func composeHandOff(
        _ id: UInt64, isShort: Bool, tellsFlushes: Bool = true, at now: Instant,
        into writer: inout ByteWriter
    ) -> HandOffSource.Step {
        guard let place = place(of: id) else { return .idle }
        // A target that knows of no flush could keep what was flushed while it was away.
        let changes = tellsFlushes || flushes.newest == 0 ? changes : ChangeMemory()
        return handOffs[place].compose(
            &store, &fills, changes, isShort: isShort,
            knownFlush: tellsFlushes ? flushes.newest : nil,
            awaitedFlush: tellsFlushes ? flushes.latest : 0, at: now, into: &writer)
    }

    /// Returns the hand-off of that number as it stands; nil if none runs.
    public mutating func handOff(_ id: UInt64) -> HandOffSource? {
        place(of: id).map { handOffs[$0] }
    }

    /// Returns true once so little is left of a hand-off that the arcs may be given their new
    /// owner.
    public mutating func isCaughtUp(_ id: UInt64) -> Bool {
        place(of: id).map { handOffs[$0].isCaughtUp } ?? false
    }

    /// Returns true while keys of a hand-off are changed faster than they are sent.
    public mutating func isFallingBehind(_ id: UInt64) -> Bool {
        place(of: id).map { handOffs[$0].isFallingBehind } ?? false
    }

    /// Returns true once the target has acknowledged everything of a hand-off, up to the last
    /// change.
    public mutating func isDelivered(_ id: UInt64) -> Bool {
        place(of: id).map { handOffs[$0].isFinishing && handOffs[$0].isOver } ?? false
    }

    private mutating func place(of id: UInt64) -> Int? { handOffs.firstIndex { $0.id == id } }

    /// A command may have changed a key.
    @inline(never)
    mutating func noteChange(
        by command: Command, _ key: RawSpan, _ hash: KeyHash, _ now: Moment
    ) {
        guard command.verb == .metaGet else {
            return command.mayChangeItem ? noteChange(key, hash) : ()
        }
        if command.meta.has("T") || command.meta.has("E") { return noteChange(key, hash) }
        // Any other meta get may have been told to fill the item, or to refresh it.
        guard let item = store.find(key, hash: hash, at: now.instant, notBefore: now.notBefore),
            item.attributes.state.isLeased
        else { return }
        noteChange(key, hash)
    }

    /// A key may have changed.
    @inline(never)
    mutating func noteChange(_ key: RawSpan, _ hash: KeyHash) {
        changes.note(hash)
        store.noteChange(hash)
        for place in handOffs.indices where handOffs[place].arcs.contains(key, hash) {
            handOffs[place].note(key)
        }
    }

    /// Returns true if changes of a key should wait: they come faster than they can be sent.
    public mutating func isFallingBehind(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        handOffs.contains { $0.isFallingBehind && $0.arcs.contains(key, hash) }
    }

    // MARK: The target

    /// Begins to take arcs; nothing where it has begun, or ended: the source may be some tables
    /// ahead, and the next one here still say that they are on their way.
    ///
    /// What it holds of them stays until ``beginPurge(_:keeping:)``.
    ///
    /// - Parameters:
    ///   - id: The hand-off.
    ///   - arcs: The arcs that come.
    ///   - minVersion: The lowest version of a key that counts at the source.
    public mutating func beginReceiving(
        _ id: UInt64, _ arcs: ArcSet,
        notBefore minVersion: @escaping @Sendable (RawSpan, KeyHash) -> Version = { _, _ in .lowest
        }
    ) {
        guard sink?.id != id, id > lastReceived else { return }
        // Arcs that were to be purged may be the ones that come back.
        cleanings.removeAll { $0.arcs.overlaps(arcs) }
        remoteCopies.forget { key, hash in arcs.contains(key, hash) }
        sink = HandOffSink(id, arcs, minVersion: minVersion)
    }

    /// Begins to forget what the shard holds of arcs that come, but for what it may keep; nothing
    /// where it has begun.
    public mutating func beginPurge(_ id: UInt64, keeping kept: KeptItems?) {
        guard let arcs = sink?.arcs, sink?.id == id, sink?.purge == nil else { return }
        sink?.purge = Purge(arcs, keeping: kept)
    }

    /// Returns true once the shard has purged its old items of the arcs, and the source may send.
    ///
    /// Not before the shard mints versions in the hand-off's epoch: what gets a new one here would
    /// else be below the lowest that counts, where that was raised a moment ago.
    public mutating func isReadyToReceive(_ id: UInt64) -> Bool {
        epoch >= id && sink.map { $0.id == id && $0.isPurged } ?? false
    }

    /// A stream of the source begins, or begins again.
    public mutating func openStream(_ header: HandOffHeader) {
        if sink?.id == header.id { sink?.open(header) }
    }

    /// Returns true if a message of the source belongs to the current attempt of its stream.
    ///
    /// The last word of an earlier attempt must not count: messages before it were skipped.
    public mutating func counts(_ header: HandOffHeader) -> Bool {
        sink?.accepts(header) ?? false
    }

    /// Ends the taking of arcs: from now on nothing of the source's is taken.
    ///
    /// - Parameters:
    ///   - id: The hand-off.
    ///   - isDelivered: True if the arcs are this node's now; else what was received is let go.
    public mutating func endReceiving(_ id: UInt64, isDelivered: Bool) {
        guard let ended = sink, ended.id == id else { return }
        sink = nil
        lastReceived = id
        // A copy asked for as long as the arcs were another node's must not come now.
        remoteCopies.forget { key, hash in ended.arcs.contains(key, hash) }
        if !isDelivered { clean(ended.arcs) }
    }

    /// Returns true while a key is on its way to this node: no copy of it may be kept then.
    mutating func isBeingReceived(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        sink?.arcs.contains(key, hash) ?? false
    }

    /// Applies what the source says of one key; false where that does not count.
    ///
    /// - Parameters:
    ///   - reader: Stands at the element.
    ///   - bytes: The reader of the message.
    ///   - now: The time.
    /// - Returns: True if it counts.
    public mutating func apply(
        _ reader: HandOffReader, in bytes: RawSpan, at now: Instant
    ) -> Bool {
        guard let sink, sink.accepts(reader.header), let element = reader.element else {
            return false
        }
        let (key, hash) = (bytes.extracting(element.key), reader.hash)
        switch element.kind {
        case .fence: fences.raise(hash.value, to: element.attributes.version.value)
        case .fenceFloor: fences.raiseFloor(to: element.attributes.version.value)
        case .removed, .item:
            guard sink.arcs.contains(key, hash) else { return false }
            guard element.kind == .item else {
                drop(key, hash, at: now)
                return true
            }
            // The source may have sent it before it knew of a flush.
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

    private mutating func receive(
        _ element: HandOffElement, _ attributes: ItemAttributes, _ key: RawSpan, _ hash: KeyHash,
        _ value: RawSpan, at now: Instant
    ) {
        do {
            let item = try store.put(
                key, hash: hash, value: value, attributes: attributes, at: now)
            if element.wasRead { store.noteRead(item, at: now) }
            if let lease = element.lease { fills.receive(hash, attributes.cas, lease, at: now) }
        } catch {
            // The item here is older.
            drop(key, hash, at: now)
        }
    }

    private mutating func drop(_ key: RawSpan, _ hash: KeyHash, at now: Instant) {
        if let item = store.find(key, hash: hash, at: now, notBefore: .lowest) {
            store.remove(item)
        }
    }

    // MARK: Letting go

    /// Lets items of arcs go that are not this node's, a little at a time.
    private mutating func clean(_ arcs: ArcSet) {
        // Should it get them again without being sent them, what it stores then is newer.
        cleanings.append(Purge(arcs, below: Version(epoch: epoch + 1, counter: 0)))
    }

    /// True while the shard has not yet purged its old items of arcs that come, or waits to be told
    /// which of them it may keep.
    public var awaitsPurge: Bool {
        mutating get { sink.map { !$0.isPurged } ?? false }
    }

    /// Takes a step of going through the shard to forget what it may not, or need not, hold; false
    /// where there is nothing to do.
    public mutating func stepPurge(at now: Instant) -> Bool {
        // What is not found yet could not be kept.
        if store.isReopening { return false }
        // What stays gets the version of its loss: the shard's own have to be above that, or a
        // later flush would not end it.
        if let purge = sink?.purge, !purge.isDone, purge.keptEpoch <= epoch {
            sink?.purge?.step(&store, at: now)
            if let done = sink?.purge, done.isDone { keptItems &+= UInt64(done.keptCount) }
            return true
        }
        guard !cleanings.isEmpty else { return false }
        cleanings[0].step(&store, at: now)
        if cleanings[0].isDone { cleanings.removeFirst() }
        return true
    }
}

extension HandOffSource {
    /// The result of ``ShardInstance/composeHandOff(_:isShort:tellsFlushes:at:into:)``.
    public enum Step: Equatable, Sendable {
        /// A message was appended.
        case composed
        /// Nothing yet: it is worth another call.
        case unfinished
        /// Nothing, until the target has answered or something has changed.
        case idle
    }
}
