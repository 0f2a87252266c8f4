// A fill that takes longer than its readers may wait starts before the item expires.
//
// One reader gets a miss, and all others keep hitting. Copies of the item end at that time, so that
// a read reaches the owner.
internal import Primitives
internal import Storage

/// The items of one shard whose next reader after some time gets a miss.
struct EarlyRefreshes: Sendable {
    private struct Refresh {
        let hash: KeyHash
        let time: Instant
        /// The item as its fill has left it; any change cancels the refresh.
        let version: Version, expiry: Expiry

        func isFor(_ hash: KeyHash, _ item: ItemAttributes) -> Bool {
            self.hash == hash && version == item.version && expiry == item.expiry
        }
    }

    /// The number of refreshes; beyond it, the latest one is given up.
    static let limit = 512

    /// The refreshes in the order of their times.
    private var refreshes: [Refresh] = []

    /// The time of the first refresh.
    var due: Instant { refreshes.first?.time ?? .distantFuture }

    /// Schedules the refresh of an item whose fill takes this long.
    mutating func schedule(
        _ hash: KeyHash, _ item: ItemAttributes, fillTime: Interval, at now: Instant
    ) {
        guard let left = item.expiry.nanosecondsLeft(at: now).map(Interval.init) else { return }
        let time = now + left - min(fillTime * 3 / 2, left / 3)
        refreshes.removeAll { $0.hash == hash || $0.expiry.hasPassed(at: now) }
        refreshes.insert(
            Refresh(hash: hash, time: time, version: item.version, expiry: item.expiry),
            at: refreshes.firstIndex { $0.time > time } ?? refreshes.count)
        if refreshes.count > Self.limit { refreshes.removeLast() }
    }

    /// Returns the time of an item's refresh, or nil if it has none.
    func time(of hash: KeyHash, _ item: ItemAttributes) -> Instant? {
        refreshes.first { $0.isFor(hash, item) }?.time
    }

    /// Ends a key's refresh if it is due, and returns the item that it was scheduled for.
    mutating func takeDue(_ hash: KeyHash, at now: Instant) -> (Version, Expiry)? {
        var place = 0
        while place < refreshes.count, refreshes[place].time <= now {
            let refresh = refreshes[place]
            guard refresh.hash == hash || refresh.expiry.hasPassed(at: now) else {
                place += 1
                continue
            }
            refreshes.remove(at: place)
            if refresh.hash == hash { return (refresh.version, refresh.expiry) }
        }
        return nil
    }
}
