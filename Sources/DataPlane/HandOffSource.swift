// The giving side of a hand-off, for one shard: a scan of the arcs' items, those first that are
// read most, and after it whatever was changed since.
//
// Each element says what its key has at the moment of writing, and what changes later is written
// again. So the order of elements does not matter as long as the target applies them in the order
// of writing: they go over one link, and after a broken one the stream begins a new attempt, with
// everything in it that the target may not have got.
import Placement
import Primitives
import Storage

/// One shard's side of giving arcs away.
public struct HandOffSource: Sendable {
    /// Bytes that are under way without an answer.
    public static let windowBytes = 256 << 10
    /// Most bytes of a message beside those of one item.
    public static let messageLimit = 1 << 20
    /// A message is closed when it has so many; a single larger item is one of its own.
    static let messageBytes = 48 << 10
    /// And each element counts as so many bytes more: the target's clients wait while it takes a
    /// message, some 0.2 ms for a hundred small items.
    private static let elementBytes = 400
    /// Buckets looked through in one call: some 500 items, for as long as the shard is locked.
    private static let bucketsPerStep = 96
    /// Items read so often are sent first, so many at most: should time run out, they are there.
    private static let (hotFrequency, hotLimit) = (6, 1 << 16)
    /// Buckets looked through for them in one call: of most only the index is read.
    private static let hotBucketsPerStep = 512
    /// A larger item met on the scan is sent by itself later.
    private static let largeBytes = 8 << 10
    /// Between questions whether the target is ready, which also show that this side is alive.
    static let (questionNanoseconds, silenceNanoseconds): (Int64, Int64) = (5_000_000, 100_000_000)

    private enum Phase {
        /// The target is asked whether it is ready.
        case opening
        case sending
        /// The last message is under way.
        case closing
        /// The target has everything, or takes nothing more.
        case ended
    }

    /// A message without an answer: what has to be sent again when the link breaks.
    private struct Sent {
        var number: UInt64
        var bytes: Int
        /// The bucket at which the scan stood before it; nil after its end.
        var bucket: Int?
        /// True if that was the scan for hot items.
        var isHot: Bool
        var keys: [[UInt8]] = []
    }

    /// The hand-off's number.
    public let id: UInt64
    let arcs: ArcSet
    private let stream: Int
    private let streamCount: Int
    private var phase = Phase.opening
    /// The next bucket to scan; nil when the scan is over.
    private var bucket: Int? = 0
    /// True during the scan for hot items; `hot` has the hashes of those it has sent.
    private var isHotScan = true
    private var hot: Set<UInt64> = []
    private var backlog = HandOffBacklog()
    private var sent: [Sent] = []
    private var sentBytes = 0
    private var attempt: UInt32 = 1
    private var number: UInt64 = 0
    private var lastMessage = Instant(nanoseconds: .min / 2)
    /// Fencing tokens of absent keys, once nothing is served any more, and how many of them are
    /// sent.
    private var fences: [(hash: UInt64, token: UInt64)]?
    private var fenceFloor: UInt64 = 0
    private var sentFences = 0
    /// The epoch since which this node has had arcs that the target owned before, whatever it owned
    /// later.
    private let inheritedSince: UInt64?
    /// True once the target has asked which keys were changed since then.
    private var isAsked = false
    /// The target knows the flushes of prefixes up to this number; true while it has to learn more.
    private var (targetFlush, isAhead): (UInt64, Bool) = (0, false)
    /// Writes the message that is being composed.
    private var elements = HandOffWriter(isShort: false)

    /// Items that were sent, and bytes of all messages, repetitions included.
    public private(set) var itemCount: UInt64 = 0
    /// See ``itemCount``.
    public private(set) var byteCount: UInt64 = 0

    init(
        _ id: UInt64, _ arcs: ArcSet, inheritedSince: UInt64?, stream: Int, of streamCount: Int
    ) {
        self.id = id
        self.inheritedSince = inheritedSince
        self.arcs = arcs
        self.stream = stream
        self.streamCount = streamCount
    }

    /// True if so little is left that the arcs may be given another owner.
    public var isCaughtUp: Bool {
        phase == .sending && !isAhead && isScanned && sentBytes <= Self.windowBytes / 8
            && backlog.isShort
            && backlog.changed.count + sent.reduce(0) { $0 + $1.keys.count }
                <= HandOffBacklog.keyLimit
    }

    /// True if only changes made meanwhile are left.
    private var isScanned: Bool { bucket == nil && backlog.large.isEmpty }

    /// True while keys are changed faster than they are sent.
    public var isFallingBehind: Bool { backlog.isFallingBehind }

    /// True once the target has everything, or takes nothing more.
    public var isOver: Bool { phase == .ended }

    /// True once nothing of the arcs is served here any more.
    var isFinishing: Bool { fences != nil }

    // MARK: What happens

    /// A key of the arcs may have changed.
    mutating func note(_ key: RawSpan) {
        assert(!isFinishing, "a key changed after this node had stopped serving it")
        backlog.changed.insert(key.withUnsafeBytes { Array($0) })
        backlog.judge(isScanning: bucket != nil)
    }

    /// Nothing of the arcs is served here any more: what is left is the last.
    mutating func finish(fences: [(hash: UInt64, token: UInt64)], floor: UInt64) {
        guard self.fences == nil else { return }
        self.fences = fences
        fenceFloor = floor
    }

    /// The link has broken: what has no answer is sent again, in another attempt.
    mutating func restart() {
        guard phase != .ended, phase != .opening || number > 0 else { return }
        phase = .opening
        attempt += 1
        number = 0
        sentFences = 0
        backlog.restart()
        if let earliest = sent.first(where: { $0.bucket != nil }) {
            bucket = earliest.isHot ? 0 : earliest.bucket
            isHotScan = earliest.isHot
            if isHotScan { hot.removeAll() }
        }
        for message in sent { for key in message.keys { backlog.changed.insert(key) } }
        sent = []
        sentBytes = 0
        lastMessage = Instant(nanoseconds: .min / 2)
    }

    /// The target has answered.
    mutating func take(_ answer: HandOffHeader) {
        guard answer.id == id, answer.attempt == attempt else { return }
        targetFlush = max(targetFlush, answer.knownFlush ?? 0)
        switch answer.kind {
        case .ready: if phase == .opening { phase = .sending }
        case .applied:
            while let first = sent.first, first.number <= answer.number {
                sentBytes -= first.bytes
                sent.removeFirst()
            }
            if phase == .closing && sent.isEmpty { phase = .ended }
        case .refused: phase = .ended
        case .askChanges: isAsked = phase == .opening
        case .notReady, .open, .elements, .final, .changes: break
        }
    }

    // MARK: Composing

    /// Appends the next message, if there is something to say.
    mutating func compose(
        _ store: inout Store, _ fills: inout FillLeases, _ changes: ChangeMemory, isShort: Bool,
        knownFlush: UInt64?, awaitedFlush: UInt64, at now: Instant, into writer: inout ByteWriter
    ) -> Step {
        let silence = now.nanoseconds - lastMessage.nanoseconds
        switch phase {
        case .ended: return .idle
        case .opening:
            guard isAsked || silence >= Self.questionNanoseconds else { return .idle }
            lastMessage = now
            open(changes, isShort: isShort, &writer)
            return .composed
        case .sending, .closing: break
        }
        // Learning of a flush, the target ends all that it has got: also what was stored after it.
        isAhead = phase == .sending && awaitedFlush > targetFlush
        guard sentBytes < Self.windowBytes, phase == .sending, !isAhead else {
            let patience = isAhead ? Self.questionNanoseconds : Self.silenceNanoseconds
            return silence >= patience ? beHeard(knownFlush, at: now, &writer) : .idle
        }
        let start = writer.count
        var message = Sent(number: number + 1, bytes: 0, bucket: bucket, isHot: isHotScan)
        number += 1
        var header = header(.elements)
        (header.isShort, header.knownFlush) = (isShort, knownFlush)
        header.encode(into: &writer)
        elements = HandOffWriter(isShort: isShort)
        let end = start + Self.messageBytes
        // While the scan runs changes wait: a key that is changed often is sent once.
        // Large items take turns with them: each needs a message of its own.
        let isLargeFirst = number & 1 == 0
        if bucket == nil && isLargeFirst {
            writeLarge(&store, &fills, at: now, until: end, &writer, &message)
        }
        if bucket == nil || isFallingBehind || backlog.changed.count > HandOffBacklog.patientLimit {
            writeChanges(&store, &fills, at: now, until: end, &writer, &message)
            bucket == nil ? backlog.judge(at: now) : backlog.judge(isScanning: true)
        }
        if bucket == nil && !isLargeFirst {
            writeLarge(&store, &fills, at: now, until: end, &writer, &message)
        }
        if isHotScan && hasRoom(after: writer.count, until: end) {
            scanHot(&store, &fills, at: now, until: end, &writer)
        } else if bucket != nil && hasRoom(after: writer.count, until: end) {
            scan(&store, &fills, at: now, until: end, &writer)
        }
        if backlog.changed.isEmpty && isScanned && isFinishing { writeFences(until: end, &writer) }
        return close(message, from: start, at: now, &writer)
    }

    /// Asks whether the target is ready, or tells it what it wants to know before.
    private mutating func open(
        _ changes: ChangeMemory, isShort: Bool, _ writer: inout ByteWriter
    ) {
        let known = inheritedSince.flatMap { changes.keys(since: $0) }
        guard isAsked else {
            var question = header(.open)
            // Nodes without the short form would not know the mark.
            question.knowsChanges = isShort && known != nil
            return question.encode(into: &writer)
        }
        isAsked = false
        header(.changes).encode(into: &writer)
        known?.encode(into: &writer)
    }

    /// Ends a message, or takes it back where it says nothing.
    private mutating func close(
        _ message: Sent, from start: Int, at now: Instant, _ writer: inout ByteWriter
    ) -> Step {
        var message = message
        if elements.count == 0 {
            writer.truncate(to: start)
            number -= 1
            if !isScanned { return .unfinished }
            guard backlog.changed.isEmpty, let fences, sentFences == fences.count + 1 else {
                let silence = now.nanoseconds - lastMessage.nanoseconds
                return silence >= Self.silenceNanoseconds ? beHeard(at: now, &writer) : .idle
            }
            number += 1
            phase = .closing
            header(.final).encode(into: &writer)
        }
        message.bytes = writer.count - start
        sentBytes += message.bytes
        byteCount += UInt64(message.bytes)
        sent.append(message)
        lastMessage = now
        return .composed
    }

    /// An empty message: the target gives up who is silent for long, and tells what it knows.
    private mutating func beHeard(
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
        let (start, countBefore) = (writer.count, message.keys.count)
        var keys = ChangedKeys()
        swap(&keys, &backlog.changed)
        write(&keys, &store, &fills, at: now, until: end, &writer, &message)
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
        write(&keys, &store, &fills, at: now, until: end, &writer, &message)
        swap(&keys, &backlog.large)
    }

    /// Sends what keys have now, as many of them as the message has room for.
    private mutating func write(
        _ keys: inout ChangedKeys, _ store: inout Store, _ fills: inout FillLeases,
        at now: Instant, until end: Int, _ writer: inout ByteWriter, _ message: inout Sent
    ) {
        while let key = keys.next, hasRoom(after: writer.count, until: end) {
            let hash = KeyHash(of: key.span.bytes)
            if let item = store.find(key.span.bytes, hash: hash, at: now, notBefore: .lowest) {
                // A large one is a message of its own.
                if elements.count > 0, writer.count + item.valueBytes.count > end { return }
                write(item, hash, &fills, at: now, &writer)
            } else {
                elements.append(removed: key, to: &writer)
            }
            keys.removeNext()
            message.keys.append(key)
        }
    }

    /// Sends what is read most, wherever it lies.
    private mutating func scanHot(
        _ store: inout Store, _ fills: inout FillLeases, at now: Instant, until end: Int,
        _ writer: inout ByteWriter
    ) {
        var next = bucket ?? 0
        let last = min(store.scanEnd, next + Self.hotBucketsPerStep)
        while next < last && hasRoom(after: writer.count, until: end) && hot.count < Self.hotLimit {
            store.visit(bucket: next, frequency: Self.hotFrequency, at: now) { item in
                let key = item.keyBytes
                let hash = KeyHash(of: key.bytes)
                guard item.valueBytes.count <= Self.largeBytes, arcs.contains(key.bytes, hash),
                    backlog.changed.isEmpty || !backlog.changed.contains(Array(key)),
                    hot.insert(hash.value).inserted
                else { return }
                write(item, hash, &fills, at: now, &writer)
            }
            next += 1
        }
        isHotScan = next < store.scanEnd && hot.count < Self.hotLimit
        bucket = isHotScan ? next : 0
    }

    private mutating func scan(
        _ store: inout Store, _ fills: inout FillLeases, at now: Instant, until end: Int,
        _ writer: inout ByteWriter
    ) {
        guard var next = bucket else { return }
        let last = min(store.scanEnd, next + Self.bucketsPerStep)
        while next < last && hasRoom(after: writer.count, until: end) {
            store.prefetch(bucket: next + 2)
            store.visit(bucket: next, at: now) { item in
                let key = item.keyBytes
                let hash = KeyHash(of: key.bytes)
                guard arcs.contains(key.bytes, hash) else { return }
                if !hot.isEmpty && hot.contains(hash.value) { return }
                if !backlog.changed.isEmpty && backlog.changed.contains(Array(key)) { return }
                let isLarge = item.valueBytes.count > Self.largeBytes
                if isLarge { return backlog.large.insert(Array(key)) }
                write(item, hash, &fills, at: now, &writer)
            }
            next += 1
        }
        bucket = next < store.scanEnd ? next : nil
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
