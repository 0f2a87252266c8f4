// The segments that all shards share, and the memory that backs them.
internal import CLinux
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Platform
package import Storage
internal import Synchronization

/// A thread-safe segment pool, together with the memory that backs it.
///
/// The lock is rarely contended, because a shard takes it only once per segment or large value.
package final class SharedPool: Sendable {
    private struct State {
        var pool: SegmentPool
        var segments: AddressRange
        var infos: AddressRange
        /// The first 2 MiB part of the file that was not checked for a huge page since its use.
        var nextPage = 0
        /// The end address of the huge pages that were created ahead of use.
        var preparedEnd: UInt = 0
        /// The bytes at the start of the range in which the kernel may not create huge pages.
        var protectedBytes = 0
        var hugePages = HugePageRetries()
        /// The `errno` of the last huge page that was refused.
        var refusal: Int32 = 0
        var hasReportedRefusal = false
        /// Decides how much memory is faulted in ahead of use.
        var lead = PrefaultLead()
        /// Decides when a shortage of space in the file system is logged.
        var shortage = SpaceShortage()
        /// The reasons for discarding items that have been logged, kept to avoid duplicate lines.
        var losses: Set<LoadingLoss> = []

        /// Makes the slots before `end` usable, and returns false if the system is out of memory.
        mutating func makeUsable(_ end: Int) -> Bool {
            segments.makeUsable(end * pool.geometry.slotBytes, ahead: SharedPool.usableAheadBytes)
                && infos.makeUsable(pool.geometry.infoBytes(slotEnd: end))
        }
    }

    private let state: Mutex<State>
    private let segments: UInt
    private let slotBytes: Int
    /// The memory that survives a restart; nil if items are not preserved.
    private let file: MemoryFile?
    /// The extra memory committed whenever the segments need more.
    ///
    /// It is large because each commit briefly blocks the process's page faults.
    private static let usableAheadBytes = 32 << 20

    package init(
        _ pool: SegmentPool, segments: AddressRange, infos: AddressRange, file: MemoryFile?
    ) {
        self.segments = segments.start
        self.file = file
        slotBytes = pool.geometry.slotBytes
        state = Mutex(State(pool: pool, segments: segments, infos: infos))
        updateCapacity()
    }

    /// Returns the callbacks through which a shard gets segments and memory for its index.
    package func source(shard: Int, _ indexes: IndexRanges) -> SegmentSource {
        var source = SegmentSource(
            acquire: { self.acquire($0, shard: shard) },
            release: { self.release($0, $1, shard: shard) },
            charge: { bytes in
                self.charge(bytes)
                if bytes < 0 { indexes.trim(shard) } else { indexes.makeRoom(for: shard) }
            },
            isOvercommitted: { self.state.withLock { $0.pool.mustGiveBack(shard) } })
        source.request = { self.acquire($0, shard: shard, $1) }
        source.exceedsShare = { self.state.withLock { $0.pool.exceedsShare(shard) } }
        source.chargeReserve = { bytes in self.state.withLock { $0.pool.chargeReserve(bytes) } }
        source.reportLoss = { self.report($0) }
        if let saved = file?.saved {
            source.nextArrival = { saved.next(for: shard) }
            source.savedReserve = { saved.reserve(of: shard) }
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
            case .tooManyFlushes: "there were too many pending prefix flushes to record"
            }
        file?.logger.warning("items of the previous process are discarded: \(reason)")
    }

    /// Acquires adjacent slots for a shard and returns the first, or nil if there is no room.
    package func acquire(_ count: Int, shard: Int, _ request: SlotRequest = .withinLimit) -> UInt32?
    {
        guard let (first, pages) = take(count, shard: shard, request) else { return nil }
        populate(pages)
        return first
    }

    /// Acquires slots, and returns the first of them and those whose pages were released before.
    private func take(
        _ count: Int, shard: Int, _ request: SlotRequest
    ) -> (first: UInt32, reused: Range<Int>)? {
        change { state in
            let used = 0..<state.pool.usedEnd
            // Try twice. A failure lowers the pool's capacity, so the second attempt first releases
            // the pages of free slots.
            for _ in 0..<2 {
                guard let first = state.pool.acquire(count, shard: shard, request) else {
                    return nil
                }
                giveBackDropped(&state)
                let pages = state.pool.lastBacked
                let isUsable = !pages.isEmpty && state.makeUsable(pages.upperBound)
                if isUsable, pages.upperBound > used.upperBound { makeHugePages(pages, &state) }
                if pages.isEmpty || isUsable && hasRoom(pages) {
                    let taken = Int(first)..<Int(first) + count
                    return (first, pages.clamped(to: used).clamped(to: taken))
                }
                let isInFile = file?.descriptor != nil
                state.pool.releaseUnbacked(first, count: count, shard: shard, isInFile: isInFile)
                giveBackDropped(&state)
                guard isInFile else { return nil }
            }
            return nil
        }
    }

    /// The most bytes that ``populate(_:)`` faults in, because its caller holds a shard's lock.
    private static let populatedBytes = 1 << 20

    /// Faults in the pages of slots with one system call, which costs less than a fault per page.
    ///
    /// If the call fails, as it does before Linux 5.14, the pages are faulted in on first use.
    private func populate(_ slots: Range<Int>) {
        guard !slots.isEmpty else { return }
        let start = address(of: slots.lowerBound) & ~UInt(MemoryShape.pageBytes - 1)
        let count = min(address(of: slots.upperBound) - start, UInt(Self.populatedBytes))
        _ = kiln_populate(UnsafeMutableRawPointer(bitPattern: start), count)
    }

    /// Acquires slots like ``acquire(_:shard:_:)``, and also returns their address.
    func acquireMemory(
        _ count: Int, shard: Int
    ) -> (slot: UInt32, start: UnsafeMutableRawPointer)? {
        guard let slot = acquire(count, shard: shard),
            let start = UnsafeMutableRawPointer(bitPattern: address(of: Int(slot)))
        else { return nil }
        return (slot, start)
    }

    /// Updates the pool's capacity from the file system's free space, which other programs also
    /// use.
    private func updateCapacity() {
        guard let file, file.descriptor != nil else { return }
        let capacity = file.capacityBytes
        let (change, limit) = state.withLock { state in
            // A failed allocation may have lowered the capacity since the last update.
            let before = state.pool.usableSlots
            // The slots before the first segment hold no items but may still occupy space.
            let unused = state.pool.geometry.slotsPerInfo
            state.pool.capacitySlots =
                capacity.map { max(0, ($0 - state.infos.usableBytes) / slotBytes - unused) } ?? .max
            let slots = min(before, state.pool.usableSlots, Int.max / slotBytes)
            let limit = state.pool.limitBytes
            return (state.shortage.update(usableBytes: slots * slotBytes, limit: limit), limit)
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

    /// Returns a shard's slots to the pool.
    package func release(_ first: UInt32, _ count: Int, shard: Int) {
        change { $0.pool.release(first, count: count, shard: shard) }
    }

    /// Allocates file space for slots, and records in the header that they may hold items.
    private func hasRoom(_ slots: Range<Int>) -> Bool {
        guard let file else { return true }
        guard file.allocate(slots.lowerBound * slotBytes, slots.count * slotBytes) else {
            return false
        }
        file.header.slotEnd = max(file.header.slotEnd, slots.upperBound)
        return true
    }

    /// Records for the next process which cluster and boot ID the items belong to.
    package func recordOwner(cluster: UInt64, bootID: UInt64) {
        guard let file else { return }
        // Every event loop reports the admission.
        state.withLock { _ in file.header.admit(bootID, to: cluster) }
    }

    /// The time of a delayed flush, kept for the next process; 0 for none.
    package var flushDue: Int64 { file?.header.flushDue ?? 0 }

    package func recordFlush(due: Int64) { file?.header.flushDue = due }

    package func charge(_ bytes: Int) {
        change { $0.pool.charge(bytes) }
    }

    package var limitBytes: Int { state.withLock { $0.pool.limitBytes } }

    /// The size up to which backed-up items are not evicted.
    package var reserveLimitBytes: Int { state.withLock { $0.pool.reserveLimitBytes } }

    /// Sets that size as a percentage of the memory limit.
    package func setReserve(percent: Int) { state.withLock { $0.pool.reservePercent = percent } }

    /// The bytes of free memory between segments that the process still holds.
    package var gapBytes: Int { state.withLock { $0.pool.gapBytes } }

    /// Sets the memory limit, and the number of slots in which to search for adjacent free ones.
    package func setLimit(_ bytes: Int, slotCount: Int) {
        change { state in
            state.pool.extend(to: slotCount)
            state.pool.limitBytes = bytes
            file?.header.limitBytes = bytes
        }
    }

    /// The address of a slot's bytes.
    package func address(of slot: Int) -> UInt { segments + UInt(slot * slotBytes) }

    /// Returns pages to the system.
    private func giveBack(_ start: UInt, _ count: Int) {
        if let file { return file.giveBack(Int(start - segments), count) }
        madvise(UnsafeMutableRawPointer(bitPattern: start), count, MADV_DONTNEED)
    }

    /// Faults in the pages of the next segments on the calling thread.
    ///
    /// Otherwise an event loop would wait for each new huge page: 0.2 ms, or up to 7 ms on a
    /// virtual machine.
    ///
    /// - Parameter done: The end address of the memory prepared so far.
    package func prepareMemory(_ done: inout UInt) {
        file?.recordLastUse()
        updateCapacity()
        releaseSurplus()
        retryHugePages()
        defer { collapseUsedPages() }
        let size = UInt(AddressRange.hugePageBytes)
        let (start, end) = state.withLock { state in
            let most = state.lead.update(usedBytes: state.pool.usedEnd * slotBytes)
            let next = state.pool.upcoming(PrefaultLead.leastBytes / slotBytes...most / slotBytes)
            // Skip a huge page that already holds a segment, because it is already faulted in. Slot
            // 0 never holds a segment.
            let first =
                state.pool.isUntouched
                ? segments : (address(of: next.lowerBound) + size - 1) & ~(size - 1)
            let end = max(first, address(of: next.upperBound) & ~(size - 1))
            if done > end {
                // The cache has stopped growing or reached its limit, so release the surplus.
                giveBack(end, Int(done - end))
                (done, state.preparedEnd) = (end, min(end, state.preparedEnd))
            }
            guard state.makeUsable(next.upperBound) else { return (first, first) }
            return (max(done, first), end)
        }
        guard start < end else { return }
        // One page per call, so that other threads can change the memory map in between.
        for page in stride(from: start, to: end, by: Int(size)) {
            if makeHugePage(at: page) {
                state.withLock { $0.preparedEnd = page + size }
            } else {
                _ = kiln_populate(UnsafeMutableRawPointer(bitPattern: page), size)
            }
        }
        done = end
    }

    // MARK: Huge pages

    /// The time that ``collapseUsedPages()`` may take in each tenth of a second.
    private static let collapsingTime: Duration = .milliseconds(4)

    /// Returns true if the pool must ask for each huge page; process memory gets them unasked.
    ///
    /// Without them each random access costs a TLB miss, and filling the cache takes four times as
    /// long.
    private func asksForHugePages(_ state: State) -> Bool {
        file?.descriptor != nil && !state.hugePages.isPaused
    }

    /// Creates the huge pages that begin in slots which are used for the first time.
    ///
    /// It skips the pages that ``prepareMemory(_:)`` has created, because the system call can block
    /// for many milliseconds even if the page is already huge.
    private func makeHugePages(_ slots: Range<Int>, _ state: inout State) {
        let size = UInt(AddressRange.hugePageBytes)
        let first = (address(of: slots.lowerBound) + size - 1) & ~(size - 1)
        for page in stride(from: first, to: address(of: slots.upperBound), by: Int(size))
        where page >= state.preparedEnd && asksForHugePages(state) {
            recordHugePage(at: page, code: AddressRange.makeHugePage(at: page), &state)
        }
    }

    /// Creates a huge page without holding the lock, and returns false if there is none.
    private func makeHugePage(at address: UInt) -> Bool {
        guard state.withLock({ asksForHugePages($0) }) else { return false }
        let code = AddressRange.makeHugePage(at: address)
        state.withLock { recordHugePage(at: address, code: code, &$0) }
        return code == 0
    }

    private func recordHugePage(at address: UInt, code: Int32, _ state: inout State) {
        let page = Int(address - segments) / AddressRange.hugePageBytes
        state.hugePages.record(page: page, isRefused: code != 0, at: .now)
        if code != 0 { state.refusal = code }
    }

    /// Returns to the pages that were refused if that is due, and logs the first pause.
    private func retryHugePages() {
        let refusal = state.withLock { state -> Int32? in
            let isNews = state.hugePages.isPaused && !state.hasReportedRefusal
            if isNews { state.hasReportedRefusal = true }
            if let page = state.hugePages.takeDuePage(at: .now) {
                state.nextPage = min(state.nextPage, page)
            }
            return isNews ? state.refusal : nil
        }
        guard let refusal, let file, let descriptor = file.descriptor,
            kiln_is_in_memory(descriptor) != 0
        else { return }
        // EINVAL means that the kernel lacks the call. Other errors may pass.
        guard refusal != EINVAL || !KernelSetting.givesSharedHugePages else { return }
        let remedy =
            refusal == EINVAL
            ? "write `advise` to \(KernelSetting.sharedHugePages), or use Linux 6.1 or later"
            : "the node keeps asking for them"
        file.logger.notice(
            """
            the items get no huge pages (\(systemText(refusal))), which makes requests \
            slower: \(remedy)
            """)
    }

    /// Converts the next fully used parts of the file, such as those of a previous process.
    ///
    /// Parts with holes are skipped, because a huge page would fill the holes.
    private func collapseUsedPages() {
        let (size, end) = (AddressRange.hugePageBytes, ContinuousClock.now + Self.collapsingTime)
        while ContinuousClock.now < end {
            let next = state.withLock { state -> (page: Int, isWhole: Bool)? in
                guard asksForHugePages(state), !state.pool.hasSurplus,
                    state.nextPage < state.pool.usedEnd * slotBytes / size
                else { return nil }
                defer { state.nextPage += 1 }
                return (state.nextPage, state.pool.isBacked(hugePage: state.nextPage))
            }
            guard let next else { return }
            if next.isWhole { _ = makeHugePage(at: segments + UInt(next.page * size)) }
        }
    }

    // MARK: Returning pages

    /// The time that one call of ``releaseSurplus()`` may take.
    private static let releasingTime: Duration = .milliseconds(50)

    /// Returns the pages that a lower limit or the previous process has left, in short steps.
    private func releaseSurplus() {
        let end = ContinuousClock.now + Self.releasingTime
        while state.withLock({ $0.pool.hasSurplus }), ContinuousClock.now < end {
            change { $0.pool.releaseSurplus() }
            // The lock is not fair, so a waiting event loop needs time to take it.
            usleep(100)
        }
    }

    /// Runs `body` under the lock, and then returns surplus pages to the system.
    ///
    /// The pages are returned before unlocking, so that no shard can reuse their slots meanwhile.
    private func change<R: Sendable>(_ body: (inout State) -> R) -> R {
        state.withLock { state in
            let result = body(&state)
            giveBackDropped(&state)
            return result
        }
    }

    private func giveBackDropped(_ state: inout State) {
        guard state.pool.hasDropped else { return }
        keepHolesEmpty(&state)
        for slots in state.pool.takeDropped() {
            giveBack(address(of: slots.lowerBound), slots.count * slotBytes)
        }
    }

    /// Stops the kernel from creating huge pages in the used range, which would refill its holes.
    ///
    /// The huge pages that exist there stay.
    private func keepHolesEmpty(_ state: inout State) {
        let bytes = (state.pool.usedEnd * slotBytes) & ~(AddressRange.hugePageBytes - 1)
        guard file?.descriptor == nil, bytes > state.protectedBytes else { return }
        madvise(UnsafeMutableRawPointer(bitPattern: segments), bytes, MADV_NOHUGEPAGE)
        state.protectedBytes = bytes
    }
}
