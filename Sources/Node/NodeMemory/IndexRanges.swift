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

        /// Reserves `most` bytes for the index, and as many for its overflow buckets.
        init(
            _ segments: AddressRange, _ infos: AddressRange, most: Int, shard: Int,
            _ inherited: InheritedIndexes?
        ) throws(NodeError) {
            let first = max(IndexRanges.stepBytes, inherited?.snapshots[shard].usedBytes ?? 0)
            let (most, stride) = (max(first, most), IndexRanges.stride(most))
            if let file = inherited?.file {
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
        /// The file that holds the ranges, or that they are moving into.
        var file: Int32?
        var isInFile: Bool
    }

    /// The minimum number of bytes committed at a time.
    private static let stepBytes = 1 << 20
    /// More memory is committed for an index once its free space falls below this size.
    ///
    /// Free space is checked each time the index has grown by 64 KiB.
    private static let leastRoomBytes = stepBytes / 2

    /// The memory of each shard.
    package let memories: [StoreMemory]
    private let state: Mutex<State>

    /// Reserves address space for the indexes of all shards that share `segments`.
    package init(
        _ segments: AddressRange, _ infos: AddressRange, _ shape: MemoryShape,
        inheriting inherited: InheritedIndexes? = nil
    ) throws(NodeError) {
        let most = shape.mostIndexBytes
        var pairs: [Pair] = []
        for shard in 0..<shape.shards {
            pairs.append(try Pair(segments, infos, most: most, shard: shard, inherited))
        }
        memories = pairs.map(\.memory)
        let limit = shape.indexBytes(for: shape.limitBytes)
        state = Mutex(
            State(
                pairs: pairs, limitBytes: limit, file: inherited?.file, isInFile: inherited != nil))
    }

    /// Returns the distance between two ranges in their file, which suits huge pages.
    static func stride(_ mostBytes: Int) -> Int {
        (mostBytes + AddressRange.hugePageBytes - 1) & ~(AddressRange.hugePageBytes - 1)
    }

    /// The file that holds all indexes; nil while any of them is in process memory.
    package var wholeFile: Int32? { state.withLock { $0.isInFile ? $0.file : nil } }

    /// Moves the indexes into a file without a name, and returns 0 or an `errno`.
    package func moveToFile(_ pause: some ShardPause) -> Int32 {
        guard wholeFile == nil else { return 0 }
        func ranges() -> [AddressRange] {
            state.withLock { $0.pairs.flatMap { [$0.index, $0.overflow] } }
        }
        let all = ranges()
        let stride = Self.stride(all[0].byteCount)
        let file =
            state.withLock { $0.file }
            ?? MemoryMove.createFile("kiln-indexes", bytes: all.count * stride)
        guard file >= 0 else { return errno }
        state.withLock { $0.file = file }
        for (number, range) in all.enumerated() {
            let code = MemoryMove(file: file).move(
                range.start, count: range.byteCount, to: number * stride, pause
            ) { ranges()[number].usableBytes }
            guard code == 0 else { return code }
        }
        state.withLock { $0.isInFile = true }
        return 0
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
                Self.makeRoom(for: &state.pairs[shard], state.limitBytes)
            }
        }
    }

    /// Commits more memory for one shard's index after it has grown.
    package func makeRoom(for shard: Int) {
        state.withLock { Self.makeRoom(for: &$0.pairs[shard], $0.limitBytes) }
    }

    /// Releases the pages that a shard's index no longer uses; the caller must hold the shard.
    package func trim(_ shard: Int) {
        let pair = state.withLock { $0.pairs[shard] }
        pair.index.releasePages(after: pair.memory.indexBytesInUse)
        pair.overflow.releasePages(after: pair.memory.overflowBytesInUse)
    }

    private static func makeRoom(for pair: inout Pair, _ limit: Int) {
        let limit = min(limit, pair.index.byteCount)
        let used = pair.memory.indexBytesInUse
        guard pair.index.usableBytes < min(limit, used + leastRoomBytes) else { return }
        let wanted = min(limit, used + max(stepBytes, used / 8))
        // An index that can't grow any further uses overflow buckets instead.
        guard pair.index.makeUsable(wanted),
            pair.overflow.makeUsable(wanted)
        else { return }
        pair.memory.grant(
            indexBytes: min(limit, pair.index.usableBytes),
            overflowBytes: min(limit, pair.overflow.usableBytes))
    }
}
