// Memory for the shards' indexes, which grow and shrink with the number of items.
internal import Glibc
package import NodeTransport
package import Storage
internal import Synchronization

/// The indexes that the previous process has passed on in a restart in place.
package struct InheritedIndexes {
    let file: Int32
    /// The state of each shard's index.
    package let snapshots: [IndexSnapshot]

    /// Fails if the file was laid out for indexes of another size.
    package init?(file: Int32, _ snapshots: [IndexSnapshot], _ shape: MemoryShape) {
        let bytes = 2 * shape.shards * IndexRanges.stride(shape.mostIndexBytes)
        guard lseek(file, 0, SEEK_END) == bytes else { return nil }
        (self.file, self.snapshots) = (file, snapshots)
    }
}

/// The address ranges of all shards' indexes, which are committed as the indexes grow.
package final class IndexRanges: Sendable {
    /// The ranges of one shard's index and overflow buckets.
    private struct Pair {
        var index: AddressRange
        var overflow: AddressRange
        let geometry: AddressRange
        let memory: StoreMemory
        /// The number of 2 MiB parts at the start of the index that need no conversion.
        var hugePages = 0
        var retries = HugePageRetries()

        /// Reserves `most` bytes for the index, and as many for its overflow buckets.
        init(
            _ segments: AddressRange, _ infos: AddressRange, most: Int, shard: Int,
            usedBytes: Int, in file: Int32?
        ) throws(NodeError) {
            let first = max(IndexRanges.stepBytes, usedBytes)
            let (most, stride) = (max(first, most), IndexRanges.stride(most))
            if let file {
                let offset = 2 * shard * stride
                index = try AddressRange(most, usable: first, of: file, at: offset)
                overflow = try AddressRange(most, usable: first, of: file, at: offset + stride)
            } else {
                index = try AddressRange(first, most: most, hasHugePages: true)
                overflow = try AddressRange(first, most: most, hasHugePages: false)
            }
            geometry = try AddressRange(4096, most: 4096, hasHugePages: false)
            memory = StoreMemory(
                segments: segments.start, infos: infos.start, index: index.start,
                indexBytes: first, overflow: overflow.start, overflowBytes: first,
                geometry: geometry.start)
        }
    }

    private struct State {
        var pairs: [Pair]
        /// The size limit that applies separately to each index and to its overflow buckets.
        var limitBytes: Int
    }

    /// The minimum number of bytes committed at a time.
    private static let stepBytes = 1 << 20
    /// More memory is committed for an index once its free space falls below this size.
    ///
    /// Free space is checked each time the index has grown by 64 KiB.
    private static let leastRoomBytes = stepBytes / 2

    /// The least memory of a shard whose index gets its huge pages ahead of use.
    private static let largeShardBytes = 256 << 20

    /// The memory of each shard.
    package let memories: [StoreMemory]
    /// The file that holds all indexes; nil if they are in process memory.
    package let file: Int32?
    /// The distance by which an index's huge pages are created ahead of its end.
    ///
    /// Converting pages that are in use stalls the loops for milliseconds. A small node accepts
    /// that for its few pages, because the memory ahead would be missing from its cache.
    package let leadBytes: Int
    private let state: Mutex<State>

    /// Reserves address space for the indexes of all shards that share `segments`.
    package init(
        _ segments: AddressRange, _ infos: AddressRange, _ shape: MemoryShape,
        isInFile: Bool, inheriting inherited: InheritedIndexes? = nil
    ) throws(NodeError) {
        let most = shape.mostIndexBytes
        let fileBytes = 2 * shape.shards * Self.stride(most)
        let file =
            inherited?.file
            ?? (isInFile ? UnnamedFile.create("kiln-indexes", bytes: fileBytes) : -1)
        self.file = file >= 0 ? file : nil
        let isLarge = shape.limitBytes / shape.shards >= Self.largeShardBytes
        leadBytes = isLarge ? AddressRange.hugePageBytes + Self.leastRoomBytes : 0
        var pairs: [Pair] = []
        for shard in 0..<shape.shards {
            let used = inherited?.snapshots[shard].usedBytes ?? 0
            pairs.append(
                try Pair(segments, infos, most: most, shard: shard, usedBytes: used, in: self.file))
        }
        memories = pairs.map(\.memory)
        let limit = shape.indexBytes(for: shape.limitBytes)
        state = Mutex(State(pairs: pairs, limitBytes: limit))
    }

    /// Returns the distance between two ranges in their file, which suits huge pages.
    static func stride(_ mostBytes: Int) -> Int {
        (mostBytes + AddressRange.hugePageBytes - 1) & ~(AddressRange.hugePageBytes - 1)
    }

    /// Converts each 2 MiB part of the indexes that is fully used, or soon used, to a huge page.
    package func makeHugePages() {
        // Retry the allocation for any index that failed to grow for lack of memory.
        makeRoom()
        let size = AddressRange.hugePageBytes
        for (shard, memory) in memories.enumerated() {
            let (done, end) = state.withLock { state in
                if let page = state.pairs[shard].retries.takeDuePage(at: .now) {
                    state.pairs[shard].hugePages = min(state.pairs[shard].hugePages, page)
                }
                let pair = state.pairs[shard]
                let end = min(memory.indexBytesInUse + leadBytes, pair.index.usableBytes) / size
                state.pairs[shard].hugePages = max(pair.hugePages, end)
                return (min(pair.hugePages, end), end)
            }
            // The small pages stay in use until a retry succeeds.
            for page in done..<end where !state.withLock({ $0.pairs[shard].retries.isPaused }) {
                let code = AddressRange.makeHugePage(at: memory.index + UInt(page * size))
                state.withLock {
                    $0.pairs[shard].retries.record(page: page, isRefused: code != 0, at: .now)
                }
            }
        }
    }

    /// Unmaps all ranges.
    package func release() {
        state.withLock { state in
            for pair in state.pairs {
                for range in [pair.index, pair.overflow, pair.geometry] { range.release() }
            }
        }
    }

    /// Lets each index grow to `bytes`.
    package func setLimit(_ bytes: Int) {
        state.withLock { $0.limitBytes = bytes }
        makeRoom()
    }

    /// Commits memory for every index to grow into, within its limit and the available memory.
    package func makeRoom() {
        state.withLock { state in
            for shard in state.pairs.indices {
                makeRoom(for: &state.pairs[shard], state.limitBytes)
            }
        }
    }

    /// Commits more memory for one shard's index after it has grown.
    package func makeRoom(for shard: Int) {
        state.withLock { makeRoom(for: &$0.pairs[shard], $0.limitBytes) }
    }

    /// Releases the pages that a shard's index no longer uses; the caller must hold the shard.
    package func trim(_ shard: Int) {
        let kept = memories[shard].indexBytesInUse + leadBytes
        let pair = state.withLock { state in
            let pages = min(state.pairs[shard].hugePages, kept / AddressRange.hugePageBytes)
            state.pairs[shard].hugePages = pages
            return state.pairs[shard]
        }
        pair.index.releasePages(after: kept)
        pair.overflow.releasePages(after: pair.memory.overflowBytesInUse)
    }

    private func makeRoom(for pair: inout Pair, _ limit: Int) {
        let limit = min(limit, pair.index.byteCount)
        let used = pair.memory.indexBytesInUse + leadBytes
        guard pair.index.usableBytes < min(limit, used + Self.leastRoomBytes) else { return }
        let wanted = min(limit, used + max(Self.stepBytes, used / 8))
        // An index that can't grow any further uses overflow buckets instead.
        guard pair.index.makeUsable(wanted),
            pair.overflow.makeUsable(wanted)
        else { return }
        pair.memory.grant(
            indexBytes: min(limit, pair.index.usableBytes),
            overflowBytes: min(limit, pair.overflow.usableBytes))
    }
}
