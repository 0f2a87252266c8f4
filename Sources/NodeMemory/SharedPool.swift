// The segments that all shards share, and the memory that they lie in.
internal import CLinux
internal import Glibc
internal import Logging
internal import NodeTransport
package import Storage
internal import Synchronization

/// The pool behind its lock, and the addresses of its segments; shards take a segment a few times a
/// second, not per request.
package final class SharedPool: Sendable {
    private struct State {
        var pool: SegmentPool
        var segments: AddressRange
        var infos: AddressRange
        /// The huge pages of a file that were made, or are not worth it.
        var collapsed: Set<Int> = []
        /// The next one to look at.
        var nextPage = 0
        /// Attempts in a row that the system has refused.
        var refusals = 0
        /// Decides when a shortage of space in the file system is logged.
        var shortage = SpaceShortage()
        /// The reasons for discarding items that have been logged; every shard may report each.
        var losses: Set<LoadingLoss> = []

        /// Has the slots before `end` ready for use; false where the system has no memory for them.
        mutating func makeUsable(_ end: Int) -> Bool {
            segments.makeUsable(end * pool.segmentBytes, ahead: SharedPool.usableAheadBytes)
                && infos.makeUsable(end * StoreMemory.infoBytes)
        }
    }

    private let state: Mutex<State>
    private let segments: UInt
    private let segmentBytes: Int
    /// The file that the segments lie in; nil for memory that ends with the process.
    private let file: MemoryFile?
    /// Made ready at the least, so that a new node's clients do not wait for its first pages, and
    /// at the most: what comes in a tenth of a second.
    private static let (leastPreparedBytes, mostPreparedBytes) = (4 << 20, 8 << 20)
    /// Segments become usable so many bytes at a time: whoever touches new memory meanwhile waits.
    private static let usableAheadBytes = 32 << 20

    package init(
        _ pool: SegmentPool, segments: AddressRange, infos: AddressRange, file: MemoryFile?
    ) {
        self.segments = segments.start
        self.file = file
        segmentBytes = pool.segmentBytes
        state = Mutex(State(pool: pool, segments: segments, infos: infos))
        updateCapacity()
    }

    /// A shard's way to the pool, and to more room for its index.
    package func source(shard: Int, _ indexes: IndexRanges) -> SegmentSource {
        var source = SegmentSource(
            acquire: { self.acquire($0, shard: shard) },
            release: { self.release($0, $1, shard: shard) },
            charge: { bytes in
                self.charge(bytes)
                indexes.makeRoom(for: shard)
            },
            isOvercommitted: { self.state.withLock { $0.pool.mustGiveBack(shard) } })
        source.reportLoss = { self.report($0) }
        if let saved = file?.saved {
            source.nextArrival = { saved.next(for: shard) }
            source.refuseArrivals = {
                for (first, count) in saved.refuse(for: shard) {
                    self.release(first, count, shard: shard)
                }
            }
        }
        return source
    }

    /// Logs that items of the previous process are discarded, once for each reason.
    func report(_ loss: LoadingLoss) {
        guard state.withLock({ $0.losses.insert(loss).inserted }) else { return }
        let reason =
            switch loss {
            case .tooManyChanges: "too many keys were changed while they were loading"
            case .tooManyFlushes: "it had more prefix flushes pending than it could record"
            }
        file?.logger.warning("items of the previous process are discarded: \(reason)")
    }

    /// Acquires adjacent slots for a shard and returns the first, or nil if there is no room.
    package func acquire(_ count: Int, shard: Int) -> UInt32? {
        change { state in
            // After a failure the pool knows its capacity, and trades free slots for the new ones.
            for _ in 0..<2 {
                guard let first = state.pool.acquire(count, shard: shard) else { return nil }
                giveBackDropped(&state)
                if state.makeUsable(Int(first) + count), hasRoom(first, count) { return first }
                guard file?.hasSmallPages == true else {
                    state.pool.release(first, count: count, shard: shard)
                    return nil
                }
                state.pool.releaseUnbacked(first, count: count, shard: shard)
                giveBackDropped(&state)
            }
            return nil
        }
    }

    /// Acquires slots like ``acquire(_:shard:)``, and also returns their address.
    func acquireMemory(
        _ count: Int, shard: Int
    ) -> (slot: UInt32, start: UnsafeMutableRawPointer)? {
        guard let slot = acquire(count, shard: shard),
            let start = UnsafeMutableRawPointer(bitPattern: address(of: Int(slot)))
        else { return nil }
        return (slot, start)
    }

    /// Adjusts the pool to the space in the memory file's file system, which other programs share.
    private func updateCapacity() {
        guard let file, file.hasSmallPages else { return }
        let capacity = file.capacityBytes
        let (change, limit) = state.withLock { state in
            // A failed allocation may have lowered the capacity since the last update.
            let before = state.pool.usableSlots
            // Slot 0 is never used, but it may have pages.
            state.pool.capacitySlots =
                capacity.map { max(0, ($0 - state.infos.usableBytes) / segmentBytes - 1) } ?? .max
            let slots = min(before, state.pool.usableSlots, Int.max / segmentBytes)
            let limit = state.pool.limitBytes
            return (state.shortage.update(usableBytes: slots * segmentBytes, limit: limit), limit)
        }
        switch change {
        case .shrunk(let bytes):
            file.logger.warning(
                """
                the cache is smaller than its limit of \(limit >> 20) MiB: the file system of \
                \(file.path) has space for \(bytes >> 20) MiB of items
                """)
        case .recovered:
            file.logger.notice("the file system of \(file.path) has enough space again")
        case nil: break
        }
    }

    /// Takes slots of a shard back.
    package func release(_ first: UInt32, _ count: Int, shard: Int) {
        change { $0.pool.release(first, count: count, shard: shard) }
    }

    /// Sees to it that slots have room in the file, and are looked for there by the next process.
    private func hasRoom(_ first: UInt32, _ count: Int) -> Bool {
        guard let file else { return true }
        guard file.allocate(Int(first) * segmentBytes, count * segmentBytes) else { return false }
        file.header.slotEnd = max(file.header.slotEnd, Int(first) + count)
        return true
    }

    /// Notes whose items there are from now on, for the next process.
    package func noteOwner(cluster: UInt64, life: UInt64) {
        guard let file, file.header.owner != (cluster, life) else { return }
        file.header.owner = (cluster, life)
    }

    /// The time of a delayed flush, kept for the next process; 0 for none.
    package var flushDue: Int64 { file?.header.flushDue ?? 0 }

    package func noteFlush(due: Int64) { file?.header.flushDue = due }

    package func charge(_ bytes: Int) {
        state.withLock { $0.pool.charge(bytes) }
    }

    package var limitBytes: Int { state.withLock { $0.pool.limitBytes } }

    /// Sets the memory limit, with `slotCount` slots to find neighbouring ones in.
    package func setLimit(_ bytes: Int, slotCount: Int) {
        state.withLock { state in
            state.pool.extend(to: slotCount)
            state.pool.limitBytes = bytes
            file?.header.limitBytes = bytes
        }
    }

    /// The address of a slot's bytes.
    package func address(of slot: Int) -> UInt { segments + UInt(slot * segmentBytes) }

    /// Gives pages back to the system.
    private func giveBack(_ start: UInt, _ count: Int) {
        if let file { return file.giveBack(Int(start - segments), count) }
        madvise(UnsafeMutableRawPointer(bitPattern: start), count, MADV_DONTNEED)
    }

    /// Has the pages of the segments that are handed out next cleared now, by who calls.
    ///
    /// A loop that meets a new huge page waits for it: 0.2 ms, on virtual machines up to 7.
    ///
    /// - Parameter done: The end of what was made ready before, as an address.
    package func prepareMemory(_ done: inout UInt) {
        file?.noteClocks()
        updateCapacity()
        defer { for _ in 0..<Self.pagesAtOnce { collapseNext() } }
        let size = UInt(AddressRange.hugePageBytes)
        let (least, most) = (Self.leastPreparedBytes, Self.mostPreparedBytes)
        let (start, end) = state.withLock { state in
            let next = state.pool.upcoming(least / segmentBytes...most / segmentBytes)
            // A page that a segment has begun is there already. Nothing lies in the first slot.
            let first =
                next.lowerBound == 1
                ? segments : (address(of: next.lowerBound) + size - 1) & ~(size - 1)
            if next.isEmpty && done > first {
                // The limit was met: what is ready beyond it goes back.
                giveBack(first, Int(done - first))
                done = first
            }
            guard state.makeUsable(next.upperBound) else { return (first, first) }
            return (max(done, first), address(of: next.upperBound) & ~(size - 1))
        }
        guard start < end else { return }
        // One at a time: others may want to change the process's memory meanwhile.
        for page in stride(from: start, to: end, by: Int(size)) {
            _ = kiln_populate(UnsafeMutableRawPointer(bitPattern: page), size)
        }
        done = end
    }

    /// Huge pages that are made in a tenth of a second: each takes a millisecond or more.
    private static let pagesAtOnce = 4
    /// Looks at so many huge pages for one to make.
    private static let pagesPerLook = 512
    /// A system that has refused so often will do so the next time, too: Linux before 6.1, or one
    /// without huge pages.
    private static let mostRefusals = 16

    /// Turns a part of the file that is full into a huge page, where there is one left.
    ///
    /// A file has small pages unless its system is told otherwise, and each random access to them
    /// costs a TLB miss. What has holes stays as it is: they would be filled.
    private func collapseNext() {
        guard file?.hasSmallPages == true else { return }
        let size = AddressRange.hugePageBytes
        let count = max(1, size / segmentBytes)
        let page = state.withLock { state -> Int? in
            guard state.refusals < Self.mostRefusals else { return nil }
            let end = state.pool.usedEnd / count
            for _ in 0..<min(end, Self.pagesPerLook) {
                let page = state.nextPage < end ? state.nextPage : 0
                state.nextPage = page + 1
                guard !state.collapsed.contains(page),
                    state.pool.areUsed(page * count..<(page + 1) * count)
                else { continue }
                state.collapsed.insert(page)
                return page
            }
            return nil
        }
        guard let page else { return }
        let start = UnsafeMutableRawPointer(bitPattern: segments + UInt(page * size))
        let isDone = kiln_collapse(start, UInt(size)) == 0
        state.withLock { $0.refusals = isDone ? 0 : $0.refusals + 1 }
    }

    /// Changes the pool, and gives the pages it has dropped back to the system before anybody uses
    /// them.
    private func change<R: Sendable>(_ body: (inout State) -> R) -> R {
        state.withLock { state in
            let result = body(&state)
            giveBackDropped(&state)
            return result
        }
    }

    private func giveBackDropped(_ state: inout State) {
        guard state.pool.hasDropped else { return }
        for slots in state.pool.takeDropped() {
            let count = max(1, AddressRange.hugePageBytes / segmentBytes)
            for page in slots.lowerBound / count...(slots.upperBound - 1) / count {
                state.collapsed.remove(page)
            }
            giveBack(address(of: slots.lowerBound), slots.count * segmentBytes)
        }
    }
}
