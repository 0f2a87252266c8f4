// How much memory a node has, and how it is divided.
internal import Glibc
internal import Storage

/// The settings that decide on a node's memory.
package struct MemorySettings {
    /// Memory for items and index, in bytes.
    package let limitBytes: Int
    /// Event loops, each of which has some shards.
    package let threads: Int
    /// The largest value.
    package let itemSizeLimitBytes: Int
    /// The file that items lie in, or nil for memory that ends with the process.
    package let memoryFile: String?
    /// The file that items are saved in at the end, or nil.
    package let saveFile: String?
    /// True if the node has no cluster.
    package let isAlone: Bool
    /// The longest time that a graceful stop takes, in seconds.
    package let stopSeconds: Int

    /// Puts the settings together.
    package init(
        limitBytes: Int, threads: Int, itemSizeLimitBytes: Int, memoryFile: String?,
        saveFile: String?, isAlone: Bool, stopSeconds: Int
    ) {
        self.limitBytes = limitBytes
        self.threads = threads
        self.itemSizeLimitBytes = itemSizeLimitBytes
        self.memoryFile = memoryFile
        self.saveFile = saveFile
        self.isAlone = isAlone
        self.stopSeconds = stopSeconds
    }
}

/// The division of a node's memory.
package struct MemoryShape {
    package let limitBytes: Int
    package private(set) var shards = 4
    package private(set) var segmentBytes = largestSegmentBytes
    /// Slots that there are addresses for.
    package private(set) var mostSlots = 0
    /// The address space reserved for each shard's index, and again for its overflow buckets.
    private(set) var mostIndexBytes = 0

    /// Segments are at most this large: merging a few must not hold a shard's lock for long.
    private static let largestSegmentBytes = 256 << 10
    private static let smallestSegmentBytes = 32 << 10
    /// Slots that there are, as a multiple of those that the memory limit allows, so that
    /// neighbouring ones for large values are found without moving anything.
    private static let slotFactor = 4
    private static let spareSlots = 64
    /// An index word names a slot by 24 bits.
    private static let slotNumbers = 1 << 24 - 1
    /// Address space left for code, the heap and helper threads, and for each event loop's stack.
    private static let (processBytes, stackBytes) = (768 << 20, 8 << 20)

    package init(_ settings: MemorySettings) {
        let limit = settings.limitBytes
        limitBytes = limit
        while shards < settings.threads * 4 { shards *= 2 }
        // A shard makes room from what it has itself: it has to have more than its largest item.
        while shards > 1 && limit / shards < 2 * settings.itemSizeLimitBytes { shards /= 2 }
        while segmentBytes > Self.smallestSegmentBytes && segmentBytes > limit / (64 * shards) {
            segmentBytes /= 2
        }
        guard let addressLimit = Self.addressLimitBytes else {
            reserveSlots(bytes: max(limit, Self.usefulLimitBytes) * Self.slotFactor)
            mostIndexBytes = indexBytes(for: highestLimitBytes)
            return
        }
        // With limited address space, nothing is reserved for raising the memory limit later.
        var slotBytes = limit / segmentBytes * segmentBytes * Self.slotFactor
        mostIndexBytes = indexBytes(for: limit)
        let available = addressLimit - Self.processBytes - settings.threads * Self.stackBytes
        if slotBytes + 2 * shards * mostIndexBytes > available {
            // Even with the smallest items, the index is less than a third of the memory.
            mostIndexBytes = indexBytes(for: limit / 3)
            let rest = available - 2 * shards * mostIndexBytes
            slotBytes = min(slotBytes, max(rest, limit + limit / 4))
        }
        reserveSlots(bytes: slotBytes)
    }

    private mutating func reserveSlots(bytes: Int) {
        let count = bytes / (segmentBytes * Self.slotFactor) * Self.slotFactor
        mostSlots = min(count + Self.spareSlots, Self.slotNumbers)
    }

    /// The measures that a later process must share to go on with the memory.
    var lasting: LastingShape {
        LastingShape(
            limitBytes: limitBytes, segmentBytes: segmentBytes, slotCount: mostSlots,
            shardCount: shards)
    }

    /// Slots for a memory limit.
    package func slots(for limit: Int) -> Int {
        min(limit / segmentBytes * Self.slotFactor + Self.spareSlots, mostSlots)
    }

    /// Bytes that a shard's index may take at a memory limit, and its overflow buckets again.
    ///
    /// A shard may hold twice its fair share of items; of the smallest there are two to an index
    /// word.
    package func indexBytes(for limit: Int) -> Int { max(1 << 20, limit / shards) }

    /// The highest memory limit that can be set: beyond it there are no addresses.
    package var highestLimitBytes: Int { mostSlots * segmentBytes }

    /// The process's address space limit (`ulimit -v`), or nil if there is none.
    package static var addressLimitBytes: Int? {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_AS.rawValue), &limit) == 0,
            limit.rlim_cur != rlim_t.max
        else { return nil }
        return Int(clamping: limit.rlim_cur)
    }

    /// The highest memory limit that makes sense: all of the machine's memory, rounded up to a
    /// power of two.
    ///
    /// A memory file is as long as this has it, and virtual machines are given memory, and lose it,
    /// while they run.
    private static var usefulLimitBytes: Int {
        let bytes = sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE))
        return 1 << (Int.bitWidth - (bytes - 1).leadingZeroBitCount)
    }
}
