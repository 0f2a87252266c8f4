// Statistics that cannot be derived from the counters.
public import Primitives

extension Store {
    /// True if storing one more new key makes the index grow.
    public var nextInsertGrowsIndex: Bool { index.nextInsertGrows }

    /// A counter that rises whenever a write has to open a segment or move items to make room.
    public var roomCount: UInt64 { moves }

    /// Returns the idle seconds of the first live item in the oldest sealed segment; 0 if none.
    ///
    /// This approximates memcached's `age`, the idle time of the last item in an LRU queue.
    public func oldestSeconds(at now: Instant) -> Int {
        var oldest: UInt32 = 0
        var lowest = UInt64.max
        queues.forEachHead { slot in
            guard info(slot).pointee.sequence < lowest else { return }
            (lowest, oldest) = (info(slot).pointee.sequence, slot)
        }
        guard oldest != 0 else { return 0 }
        let end = Int(info(oldest).pointee.usedBytes)
        var offset = 0
        while offset < end {
            let layout = layout(at: ItemPosition(slot: oldest, offset: offset))
            if layout.isLive { return Int(Self.second(now) &- layout.accessSecond) }
            offset += layout.bytes
        }
        return 0
    }
}

extension Index {
    var nextInsertGrows: Bool {
        (itemCount &+ 1) &* 2 > bucketCount &* Self.doubledLoad
    }
}
