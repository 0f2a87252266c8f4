// One event loop's part in keeping copies of everything that is read often on a near node.
//
//     read ──▶ the account's region has a valid copy ─▶ reply
//          └─▶ forward; from the second read on, the frame's note asks to keep the value
//     reply ─▶ its note grants the copy ─▶ the value goes to the region, and to the client
//     write ─▶ remove the copy ─▶ forward; the note tells the owner not to wait for this node
//
// 1. A grant is used only while its fetch is registered. An invalidation or a write of the key
//    cancels the fetch.
// 2. A key is released only while no region has a copy and no fetch is in flight.
// 3. A copy belongs to the session in which it was fetched, and to the region of the account that
//    read it.
internal import Coherence
internal import DataPlane
internal import MemcacheProtocol
internal import NearRegion
internal import Placement
internal import Primitives

/// An event loop's state for the copies that its near node keeps in shared memory.
struct NearKeeper {
    /// The reads of a large copy from which its key counts as crowded when the copy ends.
    private static let crowdReads = 2
    /// The most copies that are examined for one flush, which takes less than half a lease.
    ///
    /// Each owner's recall is a search of all copies.
    static let searchLimit = 1 << 20
    /// The least time between two rounds of ``tend(_:_:)``.
    private static let tendInterval = Interval.milliseconds(150)
    /// The rounds of ``tend(_:_:)`` that one pass over a region takes, which is about 30 s.
    private static let sweepSteps = 180

    private let host: any RouterHost
    private let near: any NearHost
    private let leases: LeaseCells?
    /// The slot of each member's read lease, by its index in the table; nil if it owns no keys.
    private(set) var cells: [Int32?] = []
    /// The memory for values that are too large for a region, and for those that replies share.
    private let budget: SnapshotBudget
    /// The reads that this loop has answered and not yet reported.
    var hits: UInt64 = 0
    /// The number of reads that programs had reported at the last ``tend(_:_:)``.
    private var programReads: UInt64 = 0
    private var nextTending = Instant.distantPast

    init?(_ host: any RouterHost, _ budget: SnapshotBudget) {
        guard let near = host.near else { return nil }
        self.host = host
        self.near = near
        self.budget = budget
        leases = host.leaseCells
    }

    /// Assigns a read lease to every member that may own keys.
    mutating func install(_ table: RoutingTable) {
        cells = zip(table.topology.members, table.linkedMembers).map { [host] member, isLinked in
            isLinked ? host.useLeases(of: member.id) { $0.slot(of: member.id) } : nil
        }
    }

    /// Returns the open link to a member that owns keys, and the slot of its lease.
    func directory(
        at member: Int, _ links: borrowing LinkTable
    ) -> (link: UnsafeMutablePointer<OpenLink>, cell: Int32)? {
        guard let number = links.number(at: member), let link = links[number]?.pointee.state.open,
            let cell = cells[member]
        else { return nil }
        return (link, cell)
    }

    // MARK: Reads

    /// Answers a read from a copy, or returns nil and may ask for one in the link's next frame.
    mutating func answer(
        _ read: NearRead, isHot: Bool, _ forwarder: borrowing Forwarder,
        _ crowds: borrowing Crowds, into reply: inout ReplyBuffer
    ) -> CommandResult? {
        guard let leases, forwarder.links.number(at: read.member) != nil else {
            return nil
        }
        let key = read.command.key
        let hash = read.command.hash
        let now = forwarder.now
        var result: CommandResult?
        var isKnown = false
        var isValid = false
        let largeBytes = crowds.largeBytes
        read.region.withPart(of: hash) { part in
            part.use(key.bytes, hash) { copy, value in
                isKnown = true
                isValid = read.region.serves(copy, under: leases, at: now)
                guard isValid, !copy.isMiss || read.acceptsMiss else { return false }
                result = CommandResult(copy.isMiss ? .miss : .hit, valueCount: value.count)
                guard value.count < largeBytes else { return true }
                read.command.answer(with: copy, CopiedValue(value), into: &reply)
                return true
            }
            guard case let count = Int(result?.valueCount ?? 0), count >= largeBytes else { return }
            let isShared = crowds.isPopular(hash, at: now) || count > RegionShape.valueLimit
            answerLarge(read.command, from: &part, isShared: isShared, into: &reply)
            crowds.noteLarge(hash, bytes: count, at: now)
        }
        guard let result else {
            guard !isValid else { return nil }
            let isLarge = crowds[hash]?.size == .large
            fetch(read, isKnown: isKnown, isHot: isHot, isLarge: isLarge, forwarder)
            return nil
        }
        hits += 1
        return result
    }

    /// Answers a read from a large copy, whose bytes its reply shares if `isShared` is true.
    @inline(never)
    private func answerLarge(
        _ read: KeyedCommand, from part: inout RegionPart, isShared: Bool,
        into reply: inout ReplyBuffer
    ) {
        if isShared, let (copy, snapshot) = part.snapshot(read.key, read.hash, budget) {
            let value = CopiedValue(snapshot.view.value, keptBy: .passUnretained(snapshot))
            return withExtendedLifetime(snapshot) { read.answer(with: copy, value, into: &reply) }
        }
        part.use(read.key.bytes, read.hash) { copy, value in
            read.answer(with: copy, CopiedValue(value), into: &reply)
            return false
        }
    }

    /// Returns true if a region has a valid copy of a key.
    func hasCopy(_ key: UnsafeRawBufferPointer, _ hash: KeyHash, in number: Int, at now: Instant)
        -> Bool
    {
        var isValid = false
        near.forEachRegion { region in
            guard region.number == number, let leases else { return }
            region.withPart(of: hash) { part in
                part.use(key.bytes, hash) { copy, _ in
                    isValid = region.serves(copy, under: leases, at: now)
                    return false
                }
            }
        }
        return isValid
    }

    /// Counts a read that has no copy, and asks for one if the key was read before.
    private mutating func fetch(
        _ read: NearRead, isKnown: Bool, isHot: Bool, isLarge: Bool,
        _ forwarder: borrowing Forwarder
    ) {
        let hash = read.command.hash
        guard directory(at: read.member, forwarder.links) != nil else { return }
        let hits = exchange(&self.hits, with: 0)
        let earlier = near.useFetches { fetches in
            fetches.noteHits(hits)
            return fetches.noteMiss(hash)
        }
        guard earlier >= 1 || isKnown || isHot, read.bringsValue else { return }
        var wanted = NearFetch(session: 0, key: Array(read.command.key))
        // Most misses are followed by a write, which would only have to end the known miss.
        wanted.keepsMiss = earlier >= 2 && read.acceptsMiss
        wanted.isHot = isHot
        _ = ask(
            for: wanted, hash, of: read.member, in: read.region.number, isLarge: isLarge, forwarder)
    }

    /// Adds a request for a copy to a member's next frame, and returns its number if it is sent.
    func ask(
        for wanted: consuming NearFetch, _ hash: KeyHash, of member: Int, in region: Int,
        isLarge: Bool, _ forwarder: borrowing Forwarder
    ) -> UInt64? {
        let now = forwarder.now
        guard let (link, cell) = directory(at: member, forwarder.links),
            link.pointee.note?.fetches.count ?? 0 < NearNote.limit,
            let session = leases?.openSession(cell, at: now)
        else { return nil }
        wanted.session = session
        let pending = NearFetches.Pending(wanted, cell: cell, region: region, since: now)
        guard let fetch = near.useFetches({ $0.begin(pending, hash, isLarge: isLarge) }) else {
            return nil
        }
        var note = link.pointee.note.take() ?? NearNote()
        note.fetches.append(fetch)
        link.pointee.note = note
        return fetch.number
    }

    /// Publishes the copies that an owner has granted, with the values in its reply.
    ///
    /// - Parameters:
    ///   - grants: The grants in the reply's note.
    ///   - reply: The reply.
    ///   - asked: The key of the request if it is a meta get, whose reply names no key.
    ///   - owner: The sender.
    func store(
        _ grants: [NearGrant], from reply: PeerReply, asked: KeyHash?, of owner: NodeID
    ) {
        var values = reply.values
        for grant in grants {
            let isKept = near.useFetches { fetches in
                guard let pending = fetches.complete(grant) else { return false }
                let value =
                    grant.kind == .value
                    ? values.take(pending.fetch.key, isAsked: asked == grant.hash) : nil
                return publish(grant, pending, value, &fetches)
            }
            if grant.kind != .refused, !isKept { releaseLater([grant.hash.value], of: owner) }
        }
    }

    /// Writes a granted copy to its region; returns false if there is no copy to keep.
    private func publish(
        _ grant: NearGrant, _ pending: NearFetches.Pending, _ value: UnsafeRawBufferPointer?,
        _ fetches: inout NearFetches
    ) -> Bool {
        // The read may have missed, because the item was evicted after the grant.
        let none = UnsafeRawBufferPointer(start: nil, count: 0)
        guard grant.kind != .refused, let value = grant.kind == .miss ? none : value,
            value.count == grant.valueCount
        else { return false }
        var copy = RegionCopy(grant.hash, session: pending.fetch.session, cell: Int(pending.cell))
        copy.flags = grant.flags
        copy.cas = grant.cas
        copy.hasBinaryKey = grant.hasBinaryKey
        copy.isMiss = grant.kind == .miss
        var isKept = false
        near.forEachRegion { region in
            guard region.number == pending.region else { return }
            copy.expiry = region.time(at: pending.expiry(of: grant))
            region.withPart(of: grant.hash) { part in
                guard !region.isClosed else { return }
                isKept = pending.fetch.key.withUnsafeBytes {
                    part.keep(copy, key: $0, value: value, budget)
                }
                fetches.dropEvicted(from: &part)
            }
        }
        return isKept
    }

    // MARK: Ending copies

    /// Cancels a key's fetch for an invalidation, and returns the reads that its copies answered.
    ///
    /// The caller then removes the copies.
    func invalidate(_ hash: KeyHash, _ crowds: borrowing Crowds, at now: Instant) -> Int {
        near.useFetches { fetches in
            var reads = 0
            near.forEachRegion { region in
                region.withPart(of: hash) {
                    reads += Self.reads(of: hash, $0, crowds, at: now) ?? 0
                }
            }
            fetches.invalidate(hash, wasRead: reads > 0)
            return reads
        }
    }

    /// Returns the reads of a copy that is about to end, and expects a crowd if it is large.
    private static func reads(
        of hash: KeyHash, _ part: borrowing RegionPart, _ crowds: borrowing Crowds, at now: Instant
    ) -> Int? {
        let reads = part.reads(of: hash)
        if reads ?? 0 >= crowdReads, let count = part.valueCount(of: hash),
            count >= crowds.largeBytes
        {
            crowds.noteLarge(hash, bytes: count, at: now)
            crowds.noteCrowd(hash, at: now)
        }
        return reads
    }

    /// Removes one owner's copies of flushed prefixes, and cancels their fetches.
    ///
    /// - Returns: False, without a change, if there are too many copies to search.
    func drop(_ recall: CoherenceMessage.PrefixRecall, cell: Int32) -> Bool {
        guard near.useFetches({ $0.mayHaveFetched(recall) }) else { return true }
        var count = 0
        near.forEachRegion { $0.forEachPart { count += $0.count } }
        guard count * cells.count(where: { $0 != nil }) <= Self.searchLimit else { return false }
        // A fetch that begins after this reads its item after the flush, so the lock may be freed.
        near.useFetches { $0.cancel(recall, cell: cell) }
        near.forEachRegion { region in
            region.forEachPart { $0.evictAll(of: Int(cell)) { recall.covers($0) } }
        }
        RegionHeader.settle()
        return true
    }

    /// Removes the copies of a key that a command is about to change, and says so in its frame.
    ///
    /// Commands that at most change the time to live leave the copies, because they usually extend
    /// it, which needs no invalidation.
    func prepare(
        _ command: borrowing PeerCommand, to member: Int, _ forwarder: borrowing Forwarder,
        _ crowds: borrowing Crowds
    ) {
        guard !command.verb.mayReturnValue else { return }
        let hash = command.hash
        let owner = directory(at: member, forwarder.links)
        let now = forwarder.now
        let session = owner.flatMap { leases?.openSession($0.cell, at: now) }
        let release = near.useFetches { fetches -> NearRelease? in
            var wasHeld = fetches.noteWrite(hash)
            var reads = 0
            near.forEachRegion { region in
                region.withPart(of: hash) { part in
                    guard let count = Self.reads(of: hash, part, crowds, at: now) else { return }
                    wasHeld = true
                    reads += count
                    part.remove(hash)
                }
            }
            guard wasHeld else { return nil }
            RegionHeader.settle()
            if reads > 0 { fetches.remember(hash) }
            var release = session.map { fetches.release([hash.value], session: $0) }
            release?.reads = reads
            return release
        }
        guard let release, let link = owner?.link else { return }
        var note = link.pointee.note.take() ?? NearNote()
        note.release = release
        link.pointee.note = note
    }

    /// Schedules the release of keys for which an owner lists this node in vain.
    func releaseLater(_ hashes: [UInt64], of owner: NodeID) {
        guard let cell = host.useLeases(of: owner, { $0.slot(of: owner) }) else { return }
        near.useFetches { for hash in hashes { $0.drop(KeyHash(value: hash), cell: cell) } }
    }

    /// Removes some expired or unprofitable copies, and tells the owners which copies are gone.
    ///
    /// Event loop 0 calls this whenever it renews the leases.
    mutating func tend(_ forwarder: inout Forwarder) {
        let now = forwarder.now
        let before = programReads
        let cells = cells
        guard now >= nextTending, let leases, let table = forwarder.table else {
            return
        }
        nextTending = now + Self.tendInterval
        var reads: UInt64 = 0
        let hits = exchange(&self.hits, with: 0)
        let releases = near.useFetches { [near] fetches -> [(member: Int, NearRelease)] in
            fetches.expire(at: now)
            fetches.noteHits(hits)
            near.forEachRegion { reads &+= $0.reportedReads }
            fetches.noteHits(reads > before ? reads - before : 0)
            let isShedding = fetches.isShedding
            near.forEachRegion { region in
                region.forEachPart { part in
                    part.sweep(steps: Self.sweepSteps, isShedding: isShedding) {
                        !region.serves($0, under: leases, at: now)
                    }
                    fetches.dropEvicted(from: &part)
                }
            }
            let dropped = fetches.takeDropped(isHeld: near.holds)
            return cells.enumerated().flatMap { member, cell -> [(member: Int, NearRelease)] in
                guard let cell, let hashes = dropped[cell],
                    let session = leases.openSession(cell, at: now)
                else { return [] }
                return stride(from: 0, to: hashes.count, by: NearRelease.limit).map { start in
                    let some = Array(hashes[start...].prefix(NearRelease.limit))
                    return (member, fetches.release(some, session: session))
                }
            }
        }
        programReads = reads
        if !releases.isEmpty { RegionHeader.settle() }
        for (member, release) in releases where directory(at: member, forwarder.links) != nil {
            forwarder.sendMessage(.release(release), to: table.topology.members[member].id)
        }
    }
}

extension NearHost {
    /// Returns true if any region has a copy of a key, valid or not.
    fileprivate func holds(_ hash: KeyHash) -> Bool {
        var isHeld = false
        forEachRegion { $0.withPart(of: hash) { if $0.reads(of: hash) != nil { isHeld = true } } }
        return isHeld
    }
}

extension NearFetches {
    /// Records the copies that a part of a region has evicted.
    fileprivate mutating func dropEvicted(from part: inout RegionPart) {
        for eviction in part.takeEvicted() {
            drop(eviction.hash, cell: Int32(eviction.cell))
            if eviction.wasRead { remember(eviction.hash) }
        }
    }
}
