// Lets the reads of a crowded key share one transfer of its value.
//
//     a read without a copy ─▶ pause ─▶ a fetch ends ─▶ the read is routed again ─┬▶ the copy
//                                                                                 ├▶ the reply
//                                                                                 └▶ as before
//
// 1. A reply answers only the reads that were paused before its request was sent. Each was its
//    connection's next command, and had no pending command on its key in front of it.
// 2. A later read waits only for a value that may be large, or for a likely copy.
// 3. Only hits are shared, because the owner must see each miss to give out its fill lease.
// 4. A reply that must be queued is a copy, so a large one briefly waits for unread ones.
// 5. A fetch is never repeated after a failure. Its reads are then forwarded, and recover as usual.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import NearRegion
internal import Placement
package import Primitives

/// One event loop's shared fetches.
struct SharedReads: ~Copyable {
    /// The most fetches at a time; the reads of further keys are forwarded.
    static let limit = 256
    /// The most fetches that one read waits for; the last must be able to answer it.
    static let waitLimit = 3
    /// The most times that a request is sent while its key is about to change.
    static let attemptLimit = 24
    /// The longest wait for a copy that another request fetches, from its start.
    static let copyWait = Interval.milliseconds(250)
    /// The time before a request is sent again, and between two looks at another loop's fetch.
    static let retryDelay = Interval.milliseconds(1)

    /// The longest time for which a reply waits while other clients leave theirs unread.
    static let roomWait = Interval.milliseconds(200)

    var crowds = Crowds()
    var fetches: [SharedFetch] = []
    var lastNumber: UInt64 = 0
    var pieceBytes = Pieces.usualBytes
    /// The bytes of large values that this turn may still copy into reply queues.
    var room = LoopFills.turnBytes
}

extension ClusterRouter {
    /// The decision about a read that may share a fetch.
    enum Sharing { case paused, answered, none }

    /// Lowers the sizes of large values and of their pieces, so that a simulation's reach them.
    package mutating func shrinkValues(large: Int, piece: Int) {
        (responder.shared.crowds.largeBytes, responder.shared.pieceBytes) = (large, piece)
    }

    /// Makes the next reads of a key share their fetches, as the simulator's few clients would not.
    package func noteCrowd(of hash: KeyHash) {
        responder.shared.crowds.noteCrowd(hash, at: now.instant)
    }

    // MARK: Reads

    /// Removes and returns the state of a connection's read that has been paused.
    @inline(never)
    mutating func takeFetchWait(of connection: inout RoutedConnection) -> FetchWait? {
        connection.hasFetchWait = false
        let queue = connection.queue.flatMap { responder.replies.connections.find($0) }
        return queue?.pointee.keys.fetchWait.take().flatMap { $0.epoch == epoch ? $0 : nil }
    }

    /// Pauses a client's read until a fetch ends, or gives it the reply of one that has.
    @inline(never)
    mutating func share(
        _ command: UnsafePointer<Command>, _ key: UnsafeRawBufferPointer, _ hash: KeyHash,
        _ route: KeyRoute, isAlone: Bool, after earlier: FetchWait?, region: Int?,
        of connection: inout RoutedConnection
    ) -> Sharing {
        guard let member = route.member,
            let link = forwarder.links.number(at: member).flatMap({ forwarder.links[$0] }),
            let queue = responder.replies.connections.find(queue(of: &connection))
        else { return .none }
        let isResumed = earlier?.hash == hash
        var wait = earlier.flatMap { isResumed ? $0 : nil } ?? FetchWait(hash: hash, epoch: epoch)
        let isMeta = command.pointee.verb == .metaGet
        let isBehind = responder.replies.mustFollow(hash, of: queue.pointee.number)
        let isCopied = hasCopy(key, hash, route, region)
        if isCopied || wait.fetch?.reply != nil, !isAlone || !queue.pointee.isEmpty, isResumed,
            now.instant < wait.roomEnd ?? .distantFuture, !takeRoom(for: hash)
        {
            wait.roomEnd = wait.roomEnd ?? now.instant + SharedReads.roomWait
            let end = now.instant + SharedReads.retryDelay
            responder.pause(queue.pointee.number, for: .fetch, on: 0, until: end)
            (queue.pointee.keys.fetchWait, connection.hasFetchWait) = (wait, true)
            return .paused
        }
        if let reply = wait.fetch.take()?.reply, !isCopied, !isBehind,
            !isMeta || reply.servesMetaGets
        {
            queue.pointee.keys.sharedReply = reply
            return .answered
        }
        guard let crowd = responder.shared.crowds[hash], crowd.absenceEnd <= now.instant,
            link.pointee.takesRequests, wait.count < SharedReads.waitLimit
        else { return .none }
        let isLarge = crowd.size == .large
        let overlaps =
            crowd.hasSeveralReaders
            && (crowd.previous.turn == now.instant
                || responder.replies.mustFollow(hash, of: crowd.previous.connection))
        guard isLarge || isAlone && !isBehind, crowd.isCrowded || !isCopied || overlaps,
            !isMeta || isLarge && (region != nil || route.held != nil), Command.isText(key.bytes)
        else { return .none }
        let isCrowded = crowd.isCrowded || isResumed || overlaps
        if isBehind || !isAlone && !isResumed {
            // The earlier commands go first, so that the read may use a copy or a fetch.
            // That delays the later ones by a round trip, which only a long transfer outweighs.
            let isWorthwhile =
                crowd.hasSeveralReaders && crowd.bytes >= responder.shared.pieceBytes / 2
            guard isCrowded, isWorthwhile || isResumed else { return .none }
            if isResumed, isBehind {
                responder.pause(queue, for: .order)
            } else {
                responder.pause(queue.pointee.number, for: .fetch, on: 0, until: now.instant)
            }
        } else {
            guard !isCopied, isCrowded || isLarge,
                let fetch = fetch(key, hash, route, region, crowd, wait.count, mayAsk: isCrowded)
            else { return .none }
            if isCrowded, !crowd.isCrowded {
                responder.shared.crowds.noteCrowd(hash, at: now.instant)
            }
            fetch.readers += 1
            wait.count += 1
            if fetch.isUnsent(forwarder.links) { wait.fetch = fetch }
            responder.pause(queue.pointee.number, for: .fetch, on: fetch.number)
        }
        queue.pointee.keys.fetchWait = wait
        connection.hasFetchWait = true
        return .paused
    }

    /// Returns true if this turn may copy a key's value into a reply queue, and counts it.
    mutating func takeRoom(for hash: KeyHash) -> Bool {
        guard let bytes = responder.shared.crowds.size(ofLarge: hash) else { return true }
        guard responder.shared.room > 0 else { return false }
        responder.shared.room -= bytes
        return true
    }

    /// Answers a read with the reply that ``share`` has given it.
    @inline(never)
    mutating func answerShared(
        _ read: KeyedCommand, of connection: RoutedConnection, into reply: inout ReplyBuffer
    ) -> Bool {
        let queue = connection.queue.flatMap { responder.replies.connections.find($0) }
        guard let shared = queue?.pointee.keys.sharedReply.take() else { return false }
        withExtendedLifetime(shared) { read.answer(with: shared.about, shared.value, into: &reply) }
        return true
    }

    /// Lets a read whose fill has ended share a fetch, if its value is large.
    ///
    /// - Returns: The size of its reply, 0 if it waits, or nil if it must be sent.
    mutating func share(_ read: WaitingRead, over link: Int) -> Int? {
        guard read.request.readKeys == 1, let hash = read.hashes.first,
            let owner = forwarder.links[link]?.pointee.member.id
        else { return nil }
        if let reply = read.sharedReply?.answer(to: read.text, forwarder.parser) {
            forwarder.sendMessage(.missUnseen(hash, by: read.request.caller), to: owner)
            reply.withUnsafeBytes { responder.complete(read.request, with: $0) }
            return reply.count
        }
        let unsent = responder.shared.fetches.last {
            $0.hash == hash && $0.isUnsent(forwarder.links)
        }
        guard !read.hasShared, responder.shared.crowds[hash]?.size == .large,
            unsent != nil || fills.reads.hasReady, let key = forwarder.parser.key(of: read.text),
            read.request.verb != .metaGet || unsent != nil, Command.isText(key.span.bytes),
            unsent?.key ?? key == key,
            let member = forwarder.table?.topology.memberIndex(of: owner),
            let fetch = unsent
                ?? ask(key, hash, member: member, region: nil)
        else { return nil }
        var waiting = read
        (waiting.state, waiting.hasShared) = (.waiting(until: read.deadline), true)
        fills.reads.insert(waiting)
        fetch.filledReads.append(read.id)
        fetch.readers += 1
        return 0
    }

    private func hasCopy(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ route: KeyRoute, _ region: Int?
    ) -> Bool {
        guard
            let source: LoopCopies.Source = route.held != nil ? .held : region.map({ .region($0) })
        else { return false }
        let own = loopCopies.index(of: hash).flatMap { loopCopies.copy(at: $0) }
        let moment = Moment(now, notBefore: .lowest)
        if own?.serves(key, from: source, under: leases, at: moment) == true { return true }
        guard case .region(let number) = source else { return hasCopy(key, hash, of: nil) }
        return copies.near?.hasCopy(key, hash, in: number, at: now.instant) == true
    }

    // MARK: Fetches

    /// Returns the fetch that a read should wait for, which is a new one only if `mayAsk` is true.
    private mutating func fetch(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ route: KeyRoute, _ region: Int?,
        _ crowd: Crowds.Entry, _ waits: Int, mayAsk: Bool
    ) -> SharedFetch? {
        let isLast = waits == SharedReads.waitLimit - 1
        if let known = responder.shared.fetches.last(where: { $0.hash == hash }),
            known.key.elementsEqual(key)
        {
            let isWorthWaiting = crowd.size != .small || crowd.getsCopies && known.copyNumber != nil
            if known.isUnsent(forwarder.links) || isWorthWaiting && !isLast { return known }
        }
        if let held = route.held { copies.fetch(key, hash, held, &forwarder) }
        guard let member = route.member else { return nil }
        if crowd.size == .large, waits == 0, let since = copyRequestTime(of: hash),
            case let end = since + SharedReads.copyWait, now.instant < end
        {
            forwarder.doubt(forwarder.links.number(at: member).flatMap { forwarder.links[$0] })
            return begin(Array(key), hash, member: member, region: region, .copying(until: end))
        }
        return mayAsk ? ask(Array(key), hash, member: member, region: region) : nil
    }

    /// Returns the time at which any loop has asked for a key's copy, if that is still awaited.
    private func copyRequestTime(of hash: KeyHash) -> Instant? {
        if let near = host.near { return near.useFetches { $0.fetch(of: hash)?.since } }
        return host.use(hash) { $0.remoteCopies.requestTime(of: hash) }
    }

    private mutating func begin(
        _ key: [UInt8], _ hash: KeyHash, member: Int, region: Int?, _ state: SharedFetch.State
    ) -> SharedFetch? {
        guard responder.shared.fetches.count < SharedReads.limit else { return nil }
        responder.shared.lastNumber += 1
        let fetch = SharedFetch(
            responder.shared.lastNumber, key: key, hash, member: member, region: region, state)
        responder.shared.fetches.append(fetch)
        return fetch
    }

    /// Sends a request for a key that reads can share, or returns nil if there are too many.
    mutating func ask(_ key: [UInt8], _ hash: KeyHash, member: Int, region: Int?) -> SharedFetch? {
        let fetch = begin(key, hash, member: member, region: region, .due(now.instant))
        if let fetch { send(fetch) }
        return fetch
    }

    /// Sends a fetch's request, unless its link takes none.
    @discardableResult
    private mutating func send(_ fetch: SharedFetch) -> Bool {
        guard let number = forwarder.links.number(at: fetch.member),
            let link = forwarder.links[number], link.pointee.takesRequests,
            let open = link.pointee.state.open
        else { return false }
        if fetch.pieces == nil { askForCopy(with: fetch) }
        if fetch.isInPieces {
            open.pointee.note = open.pointee.note ?? NearNote()
            open.pointee.note?.piece = ReplyPiece(
                start: fetch.pieces?.bytes.count ?? 0, count: responder.shared.pieceBytes)
        }
        var command = PeerCommand(.gets, fetch.hash, .end)
        command.caller = .severalClients
        var request = PendingRequest(
            command, of: .nobody, slot: Int(fetch.number), isUnordered: true, at: now.instant)
        request.line = PendingRequest.sharedFetch
        fetch.state = .sent(
            link: number, request: open.pointee.nextNumber, sends: link.pointee.output.sends)
        fetch.key.withUnsafeBytes {
            let text = line.loneKey.line(of: $0, fetch.hash, .gets, exptime: 0)
            forwarder.issue(request, text, over: link, open)
        }
        return true
    }

    private mutating func askForCopy(with fetch: SharedFetch) {
        (fetch.attempts, fetch.isInPieces) = (fetch.attempts + 1, false)
        guard let region = fetch.region,
            gate?.pointee.table.isOwner(fetch.member, of: fetch) == true
        else { return }
        let bytes = responder.shared.crowds.size(ofLarge: fetch.hash)
        fetch.copyNumber = copies.askForCopy(
            for: fetch, in: region, isLarge: bytes != nil,
            awaitsChange: bytes != nil && fetch.attempts < SharedReads.attemptLimit, forwarder)
        // A value that has changed between its pieces is asked for whole.
        fetch.isInPieces =
            fetch.copyNumber != nil && bytes != nil && !fetch.wasInterrupted
            && responder.shared.fetches.count(where: \.isInPieces) < Pieces.limit
    }

    /// Handles the answer to a fetch's request; `grants` are those in the frame's note.
    @inline(never)
    mutating func completeFetch(
        _ request: PendingRequest, _ frame: PeerFrame, _ text: UnsafeRawBufferPointer,
        grants: [NearGrant], from owner: NodeID, at heardAt: Instant
    ) {
        guard let fetch = responder.shared.fetches.first(where: { $0.number == request.slot })
        else { return }
        guard frame.kind == .reply else {
            guard text.first == ServeGate.Refusal.changing.rawValue,
                fetch.attempts < SharedReads.attemptLimit
            else { return end(fetch, hasFailed: true) }
            copies.abandonCopy(of: fetch)
            return fetch.state = .due(now.instant + SharedReads.retryDelay)
        }
        if fetch.isInPieces, text.count == responder.shared.pieceBytes, let grant = grants.first,
            grant.kind == .value
        {
            fetch.pieces = Pieces(grant)
        }
        guard let hasMore = fetch.pieces?.add(text, of: responder.shared.pieceBytes) else {
            return finish(fetch, with: text, grants, from: owner)
        }
        fetch.state = .due(now.instant)
        if !copies.isCopyProtected(of: fetch, at: heardAt) {
            copies.abandonCopy(of: fetch)
            (fetch.pieces, fetch.wasInterrupted) = (nil, true)
        } else if !hasMore, let pieces = fetch.pieces.take() {
            pieces.bytes.withUnsafeBytes { finish(fetch, with: $0, [pieces.grant], from: owner) }
        }
    }

    /// Ends a fetch with its whole reply.
    private mutating func finish(
        _ fetch: SharedFetch, with text: UnsafeRawBufferPointer, _ grants: [NearGrant],
        from owner: NodeID
    ) {
        copies.near?.store(grants, from: PeerReply(text), asked: fetch.hash, of: owner)
        // An empty value may be the placeholder of a fill lease.
        guard let item = PeerReply(text).hit(of: fetch.key), !item.value.isEmpty else {
            return end(fetch, hasFailed: true)
        }
        let grant = grants.first { $0.number == fetch.copyNumber && $0.kind == .value }
        var about = RegionCopy(fetch.hash, session: 0, cell: 0)
        (about.flags, about.cas) = (item.flags, item.cas)
        about.hasBinaryKey = grant?.hasBinaryKey ?? false
        fetch.reply = fetch.key.withUnsafeBytes {
            Snapshot(key: $0, value: item.value, loopCopies.budget)
        }.map { SharedReply(snapshot: $0, about: about, servesMetaGets: grant?.cas == item.cas) }
        responder.shared.crowds.noteValue(
            fetch.hash, bytes: item.value.count, readers: fetch.readers, isCopied: grant != nil,
            at: now.instant)
        end(fetch, hasFailed: fetch.reply == nil && grant == nil)
    }

    private mutating func end(_ fetch: SharedFetch, hasFailed: Bool) {
        responder.shared.fetches.removeAll { $0 === fetch }
        if hasFailed {
            copies.abandonCopy(of: fetch)
            responder.shared.crowds.noteAbsence(fetch.hash, at: now.instant)
        }
        for connection in responder.unpause(.fetch, where: { $0 == fetch.number }) where hasFailed {
            responder.replies.connections.find(connection)?.pointee.keys.fetchWait?.count =
                SharedReads.waitLimit
        }
        let roomEnd = host.now + SharedReads.roomWait
        for id in fetch.filledReads { fills.reads.makeReady(id, after: fetch, roomEnd: roomEnd) }
    }

    /// Ends all fetches, because their members' indexes belong to the previous routing table.
    mutating func endFetches() {
        for fetch in responder.shared.fetches { end(fetch, hasFailed: true) }
    }

    /// Records the large values in a reply, whose next reads may then share a fetch.
    @inline(never)
    func noteLargeValues(in reply: PeerReply, asked: KeyHash?) {
        for (key, value) in reply.values where value.count >= responder.shared.crowds.largeBytes {
            guard let hash = key.map({ KeyHash(of: $0.bytes) }) ?? asked else { continue }
            responder.shared.crowds.noteLarge(hash, bytes: value.count, at: now.instant)
        }
    }

    // MARK: Turns

    /// Sends the requests that are due, and ends the fetches that no reply will end.
    @inline(never)
    mutating func finishSharingTurn() {
        for fetch in responder.shared.fetches {
            switch fetch.state {
            case .sent: if isLost(fetch) { end(fetch, hasFailed: true) }
            case .due(let time):
                if time <= now.instant, !send(fetch) { end(fetch, hasFailed: true) }
            case .copying(let until):
                let link = forwarder.links.number(at: fetch.member).flatMap { forwarder.links[$0] }
                guard link?.pointee.takesRequests == true, now.instant < until,
                    copyRequestTime(of: fetch.hash) != nil
                else {
                    end(fetch, hasFailed: false)
                    continue
                }
            }
        }
    }

    private func isLost(_ fetch: SharedFetch) -> Bool {
        guard case .sent(let link, let request, _) = fetch.state else { return false }
        return forwarder.links[link]?.pointee.state.open?.pointee.request(request) == nil
    }

    /// The time by which the next turn must end, while there are fetches.
    var sharingDeadline: Instant {
        responder.shared.fetches.reduce(.distantFuture) { next, fetch in
            guard case .sent = fetch.state else {
                return min(next, now.instant + SharedReads.retryDelay)
            }
            return isLost(fetch) ? now.instant : next
        }
    }
}

extension KeyRoute {
    /// The index of the member that is asked if no copy answers.
    fileprivate var member: Int? {
        switch self {
        case .copy(let held): Int(held.owner)
        case .member(let member, _), .shared(let member): member
        case .refused: nil
        }
    }

    fileprivate var held: HeldKey? { if case .copy(let held) = self { held } else { nil } }
}

extension RoutingTable {
    fileprivate func isOwner(_ member: Int, of fetch: SharedFetch) -> Bool {
        fetch.key.withUnsafeBytes { route($0.bytes, fetch.hash).owner == member }
    }
}
