// One transfer of a value that several reads wait for.
//
//     sent ─┬▶ the reply, a refusal or a timeout ─▶ over
//           ├▶ a piece of the reply ─▶ due ─▶ sent
//           └▶ the key is about to change ─▶ due ─▶ sent
//     copying ─▶ the copy has arrived, or will not ─▶ over
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import NearRegion
internal import Primitives

/// A request that belongs to no client, or a copy that is on its way.
final class SharedFetch {
    enum State {
        /// The request is in a link's buffer or in flight; `sends` is the buffer's count of them.
        case sent(link: Int, request: UInt64, sends: UInt64)
        /// The request is sent again at this time.
        case due(Instant)
        /// Another request or a message fetches a copy, which is awaited until this time.
        case copying(until: Instant)
    }

    /// The subject of its readers' pauses.
    let number: UInt64
    let key: [UInt8]
    let hash: KeyHash
    /// The index of the member that is asked.
    let member: Int
    /// The number of the region that gets the copy, on a near node.
    let region: Int?
    var state: State
    var attempts = 0
    var readers = 0
    /// The number of the request for a copy that travels with it, if any.
    var copyNumber: UInt64?
    /// True if the request asks for a piece of the reply, and the pieces that have arrived.
    var isInPieces = false
    var pieces: Pieces?
    /// True if the key may have changed between two pieces.
    var wasInterrupted = false
    /// The reads that have waited for a fill, and now wait for this value.
    var filledReads: [WaitingRead.ID] = []
    /// The value, once it has arrived, if there was memory for it.
    var reply: SharedReply?

    init(
        _ number: UInt64, key: [UInt8], _ hash: KeyHash, member: Int, region: Int?, _ state: State
    ) {
        (self.number, self.key, self.hash) = (number, key, hash)
        (self.member, self.region, self.state) = (member, region, state)
    }

    /// Returns true if the owner will execute the request after this moment.
    ///
    /// Its reply is then as fresh as that of a request which is sent now.
    func isUnsent(_ links: borrowing LinkTable) -> Bool {
        guard pieces == nil else { return false }
        return switch state {
        case .sent(let link, _, let sends): links[link]?.pointee.output.sends == sends
        case .due: true
        case .copying: false
        }
    }
}

/// A value that a fetch has brought, which its readers' replies refer to.
struct SharedReply: Sendable {
    let snapshot: Snapshot
    /// The flags and the CAS unique.
    let about: RegionCopy
    /// True if the item is known to be neither stale nor leased, which a meta get would show.
    let servesMetaGets: Bool

    var value: CopiedValue { CopiedValue(snapshot.view.value, keptBy: .passUnretained(snapshot)) }

    /// Returns the whole reply to a forwarded read of this key, or nil if it cannot answer that.
    func answer(to text: [UInt8], _ parser: RequestParser) -> [UInt8]? {
        var command = Command(verb: .version, lineCount: 0)
        guard parser.parse(text.span.bytes, from: 0, into: &command) == .complete,
            command.isAnsweredByCopy, command.verb != .metaGet || servesMetaGets
        else { return nil }
        var reply = ReplyBuffer(capacity: 512)
        let key = snapshot.view.key
        if command.verb == .metaGet {
            about.append(command, line: text.span.bytes, key: key.bytes, value: value, to: &reply)
        } else {
            about.append(command.verb, key: key.bytes, value: value, to: &reply)
            reply.bytes.append(ReplyText.end)
        }
        return reply.flat
    }
}

/// The state of a connection's next command, which is a read that has been paused.
struct FetchWait {
    let hash: KeyHash
    let epoch: UInt64
    /// The number of fetches that the read has waited for.
    var count = 0
    /// The last of them, if the read had arrived before its request was sent.
    var fetch: SharedFetch?
    /// The time until which its reply may wait for room, once it has begun to.
    var roomEnd: Instant?
}
