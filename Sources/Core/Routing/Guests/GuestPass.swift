// The checks of everything that a guest sends, other than the commands in its requests.
//
// A guest is a near node, seen from an owner. It has only an account, so an owner trusts it no more
// than a client. The event loop checks its commands like a client's.
public import Coherence
import Primitives

/// The rights of the guest at the other end of a link.
public struct GuestPass: Equatable, Sendable {
    /// The largest message, which is enough for a report on 256 of the longest keys.
    public static let messageLimit = 128 << 10
    /// The most reads of one copy that a report counts for.
    static let readLimit = 15
    /// The most traffic that one report on a quarter of a second counts for.
    static let heatLimit = (operations: 25e6, bytes: 2.5e9)

    /// True for the link that carries the guest's read lease.
    public let isLeaseLink: Bool
    /// The account's keys.
    public var keys = KeyScope()
    /// True if the account may read.
    public var mayRead = true
    /// True if the account may keep copies of what it reads.
    public var mayCopy = true
    /// The epoch before which the guest hides values (``GuestBound``), or 0.
    public var bound: UInt64 = 0

    /// Creates the pass of an unrestricted account.
    public init(isLeaseLink: Bool) { self.isLeaseLink = isLeaseLink }

    /// Returns true if the guest may have a copy of a key.
    public func allowsCopy(of key: [UInt8]) -> Bool {
        mayRead && mayCopy && keys.contains(key)
    }

    /// Returns true if a guest may send a frame, so that it is worth receiving.
    public static func accepts(_ frame: PeerFrame) -> Bool {
        switch frame.kind {
        case .request, .unorderedRead, .backupRead, .restart, .table, .reach: true
        case .coherence: frame.payloadCount <= messageLimit
        default: false
        }
    }

    /// Returns a note in which the fetches that the guest may not make have no session.
    public func screen(_ note: NearNote, isHot: ([UInt8]) -> Bool) -> NearNote {
        var screened = note
        for (index, fetch) in note.fetches.enumerated() {
            if !allowsCopy(of: fetch.key) { screened.fetches[index].session = 0 }
            if fetch.isHot, !isHot(fetch.key) { screened.fetches[index].isHot = false }
        }
        screened.release?.reads = min(note.release?.reads ?? 0, Self.readLimit)
        return screened
    }

    /// Returns a message without the parts that do not count.
    ///
    /// - Throws: ``PeerFrameError/forbidden`` for a message that this link must not carry.
    public func screen(_ body: CoherenceMessage.Body) throws(PeerFrameError)
        -> CoherenceMessage.Body
    {
        switch body {
        case .renewal(var renewal) where isLeaseLink:
            renewal.isNear = true
            return .renewal(renewal)
        case .acknowledged(var copy) where isLeaseLink:
            copy.reads = min(copy.reads, Self.readLimit)
            return .acknowledged(copy)
        case .forgotten where isLeaseLink, .prefixesDropped where isLeaseLink: return body
        case .fillGivenUp where mayRead, .missGivenUp where mayRead, .missUnseen where mayRead,
            .flushSent:
            return body
        case .release(var release):
            release.reads = min(release.reads, Self.readLimit)
            return .release(release)
        case .fetch(let fetch) where allowsCopy(of: fetch.key): return body
        case .fillOfKeyAwaited(let key) where mayRead && keys.contains(key):
            return .fillAwaited(KeyHash(of: key.span.bytes))
        case .heat(let heat):
            let keys = heat.keys.filter { !$0.key.isEmpty && allowsCopy(of: $0.key) }
            guard mayRead, mayCopy else { return .heat(.init(operations: 0, bytes: 0, keys: [])) }
            return .heat(
                .init(
                    operations: min(heat.operations, Self.heatLimit.operations),
                    bytes: min(heat.bytes, Self.heatLimit.bytes), keys: keys))
        case .account(let account):
            var report = CoherenceMessage.Account(number: 0)
            report.load = account.load.ofGuest
            return .account(report)
        default: throw .forbidden
        }
    }
}

extension CoherenceMessage.Load {
    /// The parts of the load that a guest reports, small enough for any sum of them.
    public var ofGuest: Self {
        func rate(_ value: Double?) -> Double { min(max(0, value ?? 0), 1e12) }
        func count(_ value: Int?) -> Int { min(max(0, value ?? 0), 1 << 40) }
        var reads = NearLoad()
        reads.memoryReads = rate(near?.memoryReads)
        reads.socketReads = rate(near?.socketReads)
        reads.forwardedReads = rate(near?.forwardedReads)
        reads.savedBytes = rate(near?.savedBytes)
        reads.copies = count(near?.copies)
        var health = NodeHealth()
        health.unreachable = self.health?.unreachable ?? []
        health.certificateExpiry = self.health?.certificateExpiry.map { count($0) }
        health.outcomes.requests = count(self.health?.outcomes.requests)
        health.outcomes.ownerless = count(self.health?.outcomes.ownerless)
        health.outcomes.refused = count(self.health?.outcomes.refused)
        health.outcomes.unanswered = count(self.health?.outcomes.unanswered)
        health.outcomes.soft = count(self.health?.outcomes.soft)
        health.isStopping = self.health?.isStopping ?? false
        var load = Self()
        load.concerns = concerns
        load.near = reads
        load.health = health
        load.operations = rate(operations)
        load.bytes = rate(bytes)
        load.hits = rate(hits)
        load.misses = rate(misses)
        load.connections = count(connections)
        load.softAnswers = count(softAnswers)
        load.owedDeletes = count(owedDeletes)
        return load
    }
}
