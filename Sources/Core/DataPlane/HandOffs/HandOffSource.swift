// The source side of a hand-off, for one shard. It sends the most frequently read items first, then
// scans the remaining items of the arcs, and finally sends the keys that changed in the meantime.
//
// Each element holds the state of its key at the time of writing, and a key that changes later is
// sent again. Elements can therefore be written in any order, as long as the target applies them in
// that same order. All elements travel over one link. If the link breaks, the stream starts a new
// attempt and resends everything that the target has not acknowledged.
import Placement
import Primitives
import Storage

/// The keys that a hand-off's own stream carries.
struct MovedKeys: Sendable {
    let arcs: ArcSet
    /// The keys that the target gets as a backup node instead.
    let backedUp: BackupList
    /// The epoch in which this node took over arcs from the hand-off's target.
    ///
    /// It stays the same even if the target has owned other arcs since.
    let inheritedSince: UInt64?

    func contains(_ key: RawSpan, _ hash: KeyHash) -> Bool {
        arcs.contains(key, hash) && (backedUp.isEmpty || !backedUp.contains(key))
    }
}

/// The state of one shard while it sends arcs to another node.
public struct HandOffSource: Sendable {
    /// The maximum number of unacknowledged bytes in flight.
    public static let windowBytes = 256 << 10
    /// The maximum size of a message, which may be exceeded by the size of one item.
    public static let messageLimit = 1 << 20
    /// The size at which a message is full; a larger item gets a message of its own.
    static let messageBytes = 48 << 10
    /// The bytes added to each element's size when checking whether a message is full.
    ///
    /// This limits the number of elements in a message, because the target's clients must wait
    /// while it is applied (about 0.2 ms for 100 small items).
    private static let elementBytes = 400
    /// The start of the scan, each step of which locks the shard for about 500 items.
    private static let scanStart = ShardCursor(bucketsPerStep: 96)
    /// The minimum read frequency of the hot items, which are sent first.
    private static let hotFrequency = 6
    /// The maximum number of hot items.
    private static let hotLimit = 1 << 16
    /// The start of the scan for hot items.
    ///
    /// Its steps can be large because it reads little besides the index.
    private static let hotScanStart = ShardCursor(bucketsPerStep: 512)
    /// The size above which the scan skips an item, so that it can be sent individually later.
    private static let largeBytes = 8 << 10
    /// The number of skipped items at which the scan waits until some of them are sent.
    private static let largeLimit = 256
    /// The interval for asking whether the target is ready.
    static let pollInterval = Interval.milliseconds(5)
    /// The interval between keepalive messages.
    static let keepaliveInterval = Interval.milliseconds(100)

    private enum Phase {
        /// The source is asking whether the target is ready.
        case opening
        case sending
        /// The final message is in flight.
        case closing
        /// The target has received everything or has refused the rest.
        case ended
    }

    /// An unacknowledged message, with the information needed to resend it if the link breaks.
    private struct Sent {
        var number: UInt64
        var bytes: Int
        /// The scan position before this message, or nil if the scan had finished.
        var cursor: ShardCursor?
        /// True if the position belongs to the scan for hot items.
        var isHot: Bool
        var keys: [[UInt8]] = []
        /// True if the message has ended at a value that is being read from flash.
        var awaitsFlash = false
    }

    /// The hand-off ID.
    public let id: UInt64
    let moved: MovedKeys
    var arcs: ArcSet { moved.arcs }
    private let stream: Int
    private let streamCount: Int
    private var phase = Phase.opening
    /// The scan's position, or nil if it has finished.
    private var cursor: ShardCursor? = Self.hotScanStart
    /// True during the scan for hot items; `hot` holds the hashes of the hot items sent so far.
    private var isHotScan = true
    private var hot: Set<UInt64> = []
    private var backlog = HandOffBacklog()
    private var sent: [Sent] = []
    private var sentBytes = 0
    private var attempt: UInt32 = 1
    private var number: UInt64 = 0
    private var lastMessage = Instant.distantPast
    /// The fencing tokens to send separately from the items, or nil while this node still serves
    /// the arcs.
    private var fences: [(hash: UInt64, token: UInt64)]?
    private var fenceFloor: UInt64 = 0
    private var sentFences = 0
    /// The progress of a quick return.
    var quick = QuickSending.impossible
    /// True if the target has asked which keys have changed since it lost the arcs.
    private var isAsked = false
    /// The newest prefix flush that the target knows of.
    private var targetFlush: UInt64 = 0
    /// True while sending is paused until the target learns of a newer flush.
    private var isAhead = false
    /// The writer for the message being built.
    private var elements = HandOffWriter()

    /// The number of items sent, including resends.
    public private(set) var itemCount: UInt64 = 0

    init(_ id: UInt64, _ moved: MovedKeys, stream: Int, of streamCount: Int) {
        self.id = id
        self.moved = moved
        self.stream = stream
        self.streamCount = streamCount
    }

    /// True if so little remains to be sent that ownership of the arcs can be switched.
    public var isCaughtUp: Bool {
        phase == .sending && !isAhead && isScanned && sentBytes <= Self.windowBytes / 8
            && backlog.isShort
            && backlog.changed.count + sent.reduce(0) { $0 + $1.keys.count }
                <= HandOffBacklog.keyLimit
    }

    /// True if only the keys that changed during the hand-off remain to be sent.
    private var isScanned: Bool { cursor == nil && backlog.large.isEmpty }

    /// The number of changed keys that wait to be sent.
    var waitingKeyCount: Int { backlog.changed.count }

    /// True while keys change faster than they are sent.
    public var isFallingBehind: Bool { backlog.isFallingBehind }

    /// True once the target has received everything or has refused the rest.
    public var isOver: Bool { phase == .ended }

    /// True once this node has stopped serving the arcs.
    var isFinishing: Bool { fences != nil }

    // MARK: Events

    /// Queues a key of the arcs that may have changed.
    mutating func recordChange(_ key: RawSpan) {
        assert(!isFinishing, "a key changed after this node had stopped serving it")
        backlog.changed.insert(key.withUnsafeBytes { Array($0) })
        backlog.updateThrottling(isScanning: cursor != nil)
    }

    /// Records that this node has stopped serving the arcs, so the backlog can no longer grow.
    mutating func finish(fences: [(hash: UInt64, token: UInt64)], floor: UInt64) {
        guard self.fences == nil else { return }
        self.fences = fences
        fenceFloor = floor
    }

    /// Starts a new attempt after the link broke, resending all unacknowledged data.
    mutating func restart() {
        guard phase != .ended, phase != .opening || number > 0 else { return }
        phase = .opening
        attempt += 1
        number = 0
        sentFences = 0
        backlog.restart()
        if let earliest = sent.first(where: { $0.cursor != nil }) {
            cursor = earliest.isHot ? Self.hotScanStart : earliest.cursor
            isHotScan = earliest.isHot
            if isHotScan { hot.removeAll() }
        }
        for message in sent { for key in message.keys { backlog.changed.insert(key) } }
        sent = []
        sentBytes = 0
        lastMessage = .distantPast
    }

    /// Handles a reply from the target.
    mutating func handleReply(_ answer: HandOffHeader) {
        guard answer.id == id, answer.attempt == attempt else { return }
        targetFlush = max(targetFlush, answer.knownFlush ?? 0)
        switch answer.kind {
        case .ready, .readyForList:
            guard phase == .opening else { return }
            phase = .sending
            guard case .offered(let keys) = quick else { return }
            quick = answer.kind == .ready ? .impossible : .queueing(keys)
            if answer.kind == .readyForList { cursor = nil }
        case .applied:
            while let first = sent.first, first.number <= answer.number {
                sentBytes -= first.bytes
                sent.removeFirst()
            }
            if phase == .closing && sent.isEmpty { phase = .ended }
        case .refused: phase = .ended
        case .askChanges: isAsked = phase == .opening
        case .notReady, .open, .openWithList, .elements, .final, .changes, .count: break
        }
    }

    // MARK: Building messages

    /// Appends the next message, if there is anything to send.
    ///
    /// The stream ends only if `isBackedUp`: the backup nodes have every change of the arcs.
    mutating func compose(
        _ store: inout Store, _ fills: inout FillLeases, _ changes: ChangeMemory,
        knownFlush: UInt64, awaitedFlush: UInt64, isBackedUp: Bool, at now: Instant,
        into writer: inout ByteWriter
    ) -> Step {
        let silence = now - lastMessage
        switch phase {
        case .ended: return .idle
        case .opening:
            guard isAsked || silence >= Self.pollInterval else { return .idle }
            lastMessage = now
            open(changes, &writer)
            return .composed
        case .sending, .closing: break
        }
        // Pause until the target knows of every prefix flush. If the target learned of a flush
        // later, it would invalidate all matching items received so far, even those stored after
        // the flush.
        isAhead = phase == .sending && awaitedFlush > targetFlush
        guard sentBytes < Self.windowBytes, phase == .sending, !isAhead else {
            let patience = isAhead ? Self.pollInterval : Self.keepaliveInterval
            return silence >= patience ? appendKeepalive(knownFlush, at: now, &writer) : .idle
        }
        let start = writer.count
        var message = Sent(number: number + 1, bytes: 0, cursor: cursor, isHot: isHotScan)
        number += 1
        var header = header(.elements)
        header.knownFlush = knownFlush
        header.encode(into: &writer)
        elements = HandOffWriter()
        let end = start + Self.messageBytes
        // Changed keys wait until the scan finishes, so that a frequently changed key is sent once.
        // Each large item fills a message, so large items and changed keys take turns going first.
        let isLargeFirst = number & 1 == 0
        let sendsLarge = cursor == nil || backlog.large.count >= Self.largeLimit
        if sendsLarge && isLargeFirst {
            writeLarge(&store, &fills, at: now, until: end, &writer, &message)
        }
        if cursor == nil || isFallingBehind
            || backlog.changed.count > HandOffBacklog.sendDuringScanLimit
        {
            writeChanges(&store, &fills, at: now, until: end, &writer, &message)
            cursor == nil
                ? backlog.updateThrottling(at: now) : backlog.updateThrottling(isScanning: true)
        }
        if sendsLarge && !isLargeFirst {
            writeLarge(&store, &fills, at: now, until: end, &writer, &message)
        }
        // After a restart, the scan waits for the store, or it would miss the items not yet loaded.
        let canScan = !store.isReopening
        if canScan && !sendsLarge && hasRoom(after: writer.count, until: end) {
            isHotScan
                ? scanHot(&store, &fills, at: now, until: end, &writer)
                : scan(&store, &fills, at: now, until: end, &writer)
        }
        if backlog.changed.isEmpty && isScanned && isFinishing && isBackedUp {
            writeFences(until: end, &writer)
        }
        return close(message, from: start, canScan: canScan, at: now, &writer)
    }

    /// Asks whether the target is ready, or sends the changed keys if the target asked for them.
    private mutating func open(_ changes: ChangeMemory, _ writer: inout ByteWriter) {
        let known = moved.inheritedSince.flatMap { changes.keys(since: $0) }
        guard isAsked else {
            if quick.hasList { return header(.openWithList).encode(into: &writer) }
            var question = header(.open)
            question.knowsChanges = known != nil
            return question.encode(into: &writer)
        }
        isAsked = false
        header(.changes).encode(into: &writer)
        known?.encode(into: &writer)
    }

    /// Finishes a message, or discards it if it has no elements.
    private mutating func close(
        _ message: Sent, from start: Int, canScan: Bool, at now: Instant, _ writer: inout ByteWriter
    ) -> Step {
        var message = message
        if elements.count == 0 {
            writer.truncate(to: start)
            number -= 1
            if !isScanned && canScan && !message.awaitsFlash { return .unfinished }
            guard backlog.changed.isEmpty, let fences, sentFences == fences.count + 1 else {
                let silence = now - lastMessage
                return silence >= Self.keepaliveInterval
                    ? appendKeepalive(at: now, &writer) : .idle
            }
            number += 1
            phase = .closing
            header(.final).encode(into: &writer)
        }
        message.bytes = writer.count - start
        sentBytes += message.bytes
        sent.append(message)
        lastMessage = now
        return .composed
    }

    /// Appends an empty keepalive message.
    ///
    /// The target gives up on a source that stays silent. The reply also tells the source which
    /// flushes the target knows of.
    private mutating func appendKeepalive(
        _ knownFlush: UInt64? = nil, at now: Instant, _ writer: inout ByteWriter
    ) -> Step {
        lastMessage = now
        var header = header(.elements)
        header.knownFlush = knownFlush
        header.encode(into: &writer)
        return .composed
    }

    private func header(_ kind: HandOffHeader.Kind) -> HandOffHeader {
        HandOffHeader(
            kind, id: id, stream: stream, of: streamCount, attempt: attempt, number: number)
    }

    private func hasRoom(after count: Int, until end: Int) -> Bool {
        count + elements.count * Self.elementBytes < end
    }

    private mutating func writeChanges(
        _ store: inout Store, _ fills: inout FillLeases, at now: Instant, until end: Int,
        _ writer: inout ByteWriter, _ message: inout Sent
    ) {
        let start = writer.count
        let countBefore = message.keys.count
        var keys = ChangedKeys()
        swap(&keys, &backlog.changed)
        write(&keys, mayWait: false, &store, &fills, at: now, until: end, &writer, &message)
        swap(&keys, &backlog.changed)
        backlog.noteSent(keys: message.keys.count - countBefore, bytes: writer.count - start)
    }

    private mutating func writeLarge(
        _ store: inout Store, _ fills: inout FillLeases, at now: Instant, until end: Int,
        _ writer: inout ByteWriter, _ message: inout Sent
    ) {
        guard !backlog.large.isEmpty else { return }
        var keys = ChangedKeys()
        swap(&keys, &backlog.large)
        write(&keys, mayWait: !isFinishing, &store, &fills, at: now, until: end, &writer, &message)
        swap(&keys, &backlog.large)
    }

    /// Writes the current state of as many of `keys` as fit in the message.
    private mutating func write(
        _ keys: inout ChangedKeys, mayWait: Bool, _ store: inout Store, _ fills: inout FillLeases,
        at now: Instant, until end: Int, _ writer: inout ByteWriter, _ message: inout Sent
    ) {
        while let key = keys.next, hasRoom(after: writer.count, until: end) {
            if store.awaitsValue(ofFirst: keys.all, mayWait: mayWait, at: now) {
                return message.awaitsFlash = true
            }
            let hash = KeyHash(of: key.span.bytes)
            if let item = store.find(key.span.bytes, hash: hash, at: now, notBefore: .lowest) {
                // A large item gets a message of its own.
                if elements.count > 0, writer.count + item.valueBytes.count > end { return }
                write(item, hash, &fills, at: now, &writer)
                if item.isLoaded { store.unload(key.span.bytes, hash: hash, at: now) }
            } else {
                elements.append(removed: key.span.bytes, to: &writer)
            }
            keys.removeNext()
            message.keys.append(key)
        }
    }

    /// Scans the next batch of buckets and writes only the frequently read items.
    private mutating func scanHot(
        _ store: inout Store, _ fills: inout FillLeases, at now: Instant, until end: Int,
        _ writer: inout ByteWriter
    ) {
        guard var next = cursor else { return }
        store.visit(&next, frequency: Self.hotFrequency, at: now) { item in
            let key = item.keyBytes
            let hash = KeyHash(of: key.bytes)
            guard !item.isOnFlash, item.valueBytes.count <= Self.largeBytes,
                moved.contains(key.bytes, hash),
                backlog.changed.isEmpty || !backlog.changed.contains(Array(key)),
                hot.insert(hash.value).inserted
            else { return true }
            write(item, hash, &fills, at: now, &writer)
            return hasRoom(after: writer.count, until: end) && hot.count < Self.hotLimit
        }
        isHotScan = !next.isFinished && hot.count < Self.hotLimit
        cursor = isHotScan ? next : Self.scanStart
    }

    private mutating func scan(
        _ store: inout Store, _ fills: inout FillLeases, at now: Instant, until end: Int,
        _ writer: inout ByteWriter
    ) {
        guard var next = cursor else { return }
        // Find the items first and copy them afterwards, so that their cache misses overlap.
        var found: [(item: Item, hash: KeyHash)] = []
        found.reserveCapacity(Self.messageBytes / Self.elementBytes)
        var room = end - writer.count - elements.count * Self.elementBytes
        let moved = moved
        let hot = hot
        let changed = backlog.changed
        store.visit(&next, at: now) { item in
            let key = item.keyBytes
            let hash = KeyHash(of: key.bytes)
            guard moved.contains(key.bytes, hash), hot.isEmpty || !hot.contains(hash.value),
                changed.isEmpty || !changed.contains(Array(key))
            else { return true }
            if item.isOnFlash || item.valueBytes.count > Self.largeBytes {
                backlog.large.insert(Array(key))
                return true
            }
            item.prefetchValue()
            found.append((item, hash))
            room -= key.count + item.valueBytes.count + Self.elementBytes
            return room > 0
        }
        for (item, hash) in found { write(item, hash, &fills, at: now, &writer) }
        cursor = next.isFinished ? nil : next
    }

    private mutating func write(
        _ item: Item, _ hash: KeyHash, _ fills: inout FillLeases, at now: Instant,
        _ writer: inout ByteWriter
    ) {
        let attributes = item.attributes
        let lease =
            attributes.state.contains(.won)
            ? fills.handOff(hash, token: attributes.cas, at: now) : nil
        elements.append(item, attributes, lease: lease, at: now, to: &writer)
        itemCount += 1
    }

    private mutating func writeFences(until end: Int, _ writer: inout ByteWriter) {
        guard let fences, sentFences <= fences.count else { return }
        if sentFences == 0 && fenceFloor > 0 {
            elements.append(fenceFloor: fenceFloor, to: &writer)
        }
        while sentFences < fences.count, hasRoom(after: writer.count, until: end) {
            let (hash, token) = fences[sentFences]
            elements.append(fence: token, of: hash, to: &writer)
            sentFences += 1
        }
        if sentFences == fences.count { sentFences += 1 }
    }
}
