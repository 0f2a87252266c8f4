// How much memory a node has, and how it is divided.
internal import CLinux
internal import Glibc
package import NodeTransport
package import Storage

/// The settings that determine a node's memory layout.
package struct MemorySettings {
    /// Memory for items and index, in bytes.
    package let limitBytes: Int
    /// The number of event loops, each of which maintains some of the shards.
    package let threads: Int
    /// The maximum item size.
    package let itemSizeLimitBytes: Int
    /// The file that holds the items, or nil for process memory.
    package let memoryFile: String?
    /// The file to which items are saved when the node stops, or nil.
    package let saveFile: String?
    /// True if the node is standalone.
    package let isAlone: Bool
    /// The longest time that a graceful stop takes, in seconds.
    package let stopSeconds: Int

    /// The paths of the files that a node with these settings locks against other nodes.
    package var lockedFiles: [String] {
        let memory = memoryFile == ServiceManager.name ? nil : memoryFile
        return [memory, saveFile.map { $0 + SaveLock.suffix }].compactMap { $0 }
    }

    /// Creates the settings.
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

/// The division of a node's memory into shards and segments.
package struct MemoryShape {
    package let limitBytes: Int
    package let shards: Int
    package let geometry: SegmentGeometry
    /// The number of slots for which address space is reserved.
    package private(set) var mostSlots = 0
    /// The address space reserved for each shard's index; its overflow buckets get the same amount.
    package private(set) var mostIndexBytes = 0

    /// The address space reserved for segments, as a multiple of the memory limit.
    ///
    /// The surplus lets large values find adjacent free slots without moving anything.
    static let slotFactor = 4
    private static let spareSegments = 64
    /// The least memory of a shard, unless that would leave fewer shards than threads.
    ///
    /// More shards make threads wait less for each other. But each shard evicts on its own, so one
    /// that holds only a few large values must evict popular ones.
    private static let preferredShardBytes = 16 << 20
    /// The highest slot number, limited by the 32 bits that an index entry has for it.
    private static let slotNumbers = 1 << 32 - 1
    /// The address space set aside for the process itself, and for each event loop's stack.
    ///
    /// The first covers code, the heap and helper threads.
    private static let (processBytes, stackBytes) = (768 << 20, 8 << 20)

    package init(_ settings: MemorySettings) {
        let limit = settings.limitBytes
        limitBytes = limit
        var shards = 4
        while shards < settings.threads { shards *= 2 }
        while shards < settings.threads * 4 && limit / (2 * shards) >= Self.preferredShardBytes {
            shards *= 2
        }
        // A shard can only evict its own items, so its share must exceed the largest item.
        while shards > 1 && limit / shards < 2 * settings.itemSizeLimitBytes { shards /= 2 }
        // Open and spare segments are partly empty, so each shard should have at least 64.
        let sizes = SegmentGeometry.segmentSizes
        var segmentBytes = sizes.upperBound
        while segmentBytes > sizes.lowerBound && segmentBytes > limit / (64 * shards) {
            segmentBytes /= 2
        }
        self.shards = shards
        geometry = SegmentGeometry(segmentBytes: segmentBytes)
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
        let count = bytes / (geometry.segmentBytes * Self.slotFactor) * Self.slotFactor
        mostSlots = min((count + Self.spareSegments) * geometry.segmentSlots, Self.slotNumbers)
    }

    /// The dimensions that must match for a later process to reuse the memory.
    var lasting: LastingShape {
        LastingShape(
            limitBytes: limitBytes, geometry: geometry, slotCount: mostSlots, shardCount: shards)
    }

    /// Returns a text that two processes share if one can use the other's memory in place.
    ///
    /// The memory limit is not part of it, because that can change while a node runs.
    package func plan(for settings: MemorySettings) -> String {
        "layout \(LastingHeader.layout), \(shards) shards, \(mostSlots) slots of"
            + " \(geometry.slotBytes), segments of \(geometry.segmentBytes),"
            + " \(settings.isAlone ? "alone" : "member"), file \(settings.memoryFile ?? "")"
    }

    /// Returns the number of slots to use with a memory limit.
    package func slots(for limit: Int) -> Int {
        let count = limit / geometry.segmentBytes * Self.slotFactor + Self.spareSegments
        return min(count * geometry.segmentSlots, mostSlots)
    }

    /// Returns the size limit that applies separately to a shard's index and its overflow buckets.
    ///
    /// The limit allows for a shard that holds twice its fair share of the smallest items.
    package func indexBytes(for limit: Int) -> Int { max(1 << 20, limit / shards) }

    /// Throws if this process cannot reserve the address space for the segments and the indexes.
    package func checkAddressSpace() throws(NodeError) {
        try AddressRange(lasting.byteCount + 2 * shards * mostIndexBytes).release()
    }

    /// The highest memory limit that fits in the reserved address space.
    package var highestLimitBytes: Int { mostSlots * geometry.slotBytes }

    /// The system's page size.
    package static var pageBytes: Int { sysconf(Int32(_SC_PAGESIZE)) }

    /// The process's address space limit (`ulimit -v`), or nil if there is none.
    package static var addressLimitBytes: Int? {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(RLIMIT_AS.rawValue), &limit) == 0,
            limit.rlim_cur != rlim_t.max
        else { return nil }
        return Int(clamping: limit.rlim_cur)
    }

    /// The highest useful memory limit: the machine's memory, rounded up to a power of two.
    ///
    /// This determines a memory file's length. The rounding keeps that length stable when a running
    /// virtual machine gains or loses memory.
    private static var usefulLimitBytes: Int {
        let bytes = sysconf(Int32(_SC_PHYS_PAGES)) * pageBytes
        return 1 << (Int.bitWidth - (bytes - 1).leadingZeroBitCount)
    }
}
