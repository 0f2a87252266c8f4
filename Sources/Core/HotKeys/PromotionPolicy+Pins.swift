// Pinned keys, which an operator has asked to be copied regardless of their traffic.

import Primitives

extension PromotionPolicy {
    /// A key that is copied at an operator's request.
    public struct Pin: Equatable, Sendable {
        /// The key's hash.
        public var hash: UInt64
        /// The key's bytes.
        public var key: [UInt8]
        /// The number of copies in addition to the owner's item.
        public var copies: Int

        /// Creates a pin.
        public init(hash: UInt64, key: [UInt8], copies: Int) {
            self.hash = hash
            self.key = key
            self.copies = copies
        }
    }

    private func isPinned(_ hash: UInt64) -> Bool {
        pins[pins.partitioningIndex { $0.hash >= hash }...].first?.hash == hash
    }

    /// Tracks all pinned keys, ignoring the limit on tracked keys.
    ///
    /// Returns the hashes of the keys that were just unpinned, which lose their copies unless they
    /// are hot.
    mutating func applyPins(at now: Int64) -> [UInt64] {
        for pin in pins {
            let place = position(of: pin.hash)
            if place == tracked.count || tracked[place].hash != pin.hash {
                tracked.insert(
                    Tracked(hash: pin.hash, key: pin.key, state: .warm, since: now, seenAt: now),
                    at: place)
            }
            tracked[place].pinned = pin.copies
        }
        var released: [UInt64] = []
        for index in tracked.indices
        where tracked[index].pinned != nil && !isPinned(tracked[index].hash) {
            tracked[index].pinned = nil
            tracked[index].coolSince = nil
            guard tracked[index].state == .hot else { continue }
            tracked[index].state = .warm
            tracked[index].since = now
            tracked[index].copies = 1
            released.append(tracked[index].hash)
        }
        return released
    }

    /// Evaluates a pinned key, which keeps its copies unless it is written too often.
    mutating func evaluatePin(
        _ index: Int, _ key: HotKeyWindow.Key?, _ now: Int64, _ decisions: inout [Decision]
    ) {
        // Ignore writes to a key with little traffic, because invalidating its copies that rarely
        // is cheap.
        let written = key.flatMap { key in
            hasRate(key, share: 1) && isWriteHeavy(index) ? key : nil
        }
        if tracked[index].state == .writeHot {
            let busy = key.flatMap { hasRate($0, share: settings.demoteShare) ? $0 : nil }
            guard isQuiet(index, busy, now) else { return }
        } else if let written {
            return holdBack(index, written, now, &decisions)
        }
        let wanted = max(1, min(settings.nodes, 1 + (tracked[index].pinned ?? 0)))
        guard tracked[index].state != .hot || tracked[index].copies != wanted else { return }
        if tracked[index].state != .hot {
            tracked[index].since = now
            tracked[index].promotedAt = now
        }
        tracked[index].state = .hot
        tracked[index].copies = wanted
        tracked[index].coolSince = nil
        decide(index, .promote, now, "pinned, copies \(tracked[index].pinned ?? 0)", &decisions)
    }

    /// Drops the copies of an unpinned key, unless its traffic has already promoted it again.
    func endPin(_ hash: UInt64, _ now: Int64, _ decisions: inout [Decision]) {
        let index = position(of: hash)
        guard index < tracked.count, tracked[index].hash == hash, tracked[index].state == .warm
        else { return }
        decide(index, .demote, now, "no longer pinned", &decisions)
    }
}
