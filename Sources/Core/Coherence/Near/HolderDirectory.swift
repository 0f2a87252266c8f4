// The owner's record of which near nodes hold which keys, as part of one shard.
//
// The directory may list a holder that has no copy, which costs one needless invalidation. It must
// never omit a holder that has one. A release could cause that, because it may travel on another
// link than a later fetch of the same key:
//
//     1. The near node drops its copy and sends release 7, which is delayed.
//     2. It fetches the key again as number 8, and the owner lists it.
//     3. Release 7 arrives and removes the listing, so the next write leaves the copy valid.
//
// The owner therefore ignores a release once it has seen a fetch with a higher number.
internal import Primitives

/// The sessions of near nodes that may hold a copy of each key.
struct HolderDirectory: Sendable {
    typealias Holder = InvalidationRounds.Holder

    /// A session that the table refers to by its index.
    private struct Slot {
        enum State {
            case live
            /// The session has ended, and entries may still refer to it.
            case ended
            /// The session had ended when the current pass of the sweep began.
            case clearing
            case free
        }

        var holder: Holder
        /// The highest number among the session's fetches.
        var latestFetch: UInt64 = 0
        var state = State.live
    }

    /// The sweeps that a pass over the table takes, usually and while it has ended sessions.
    private static let (usualSteps, clearingSteps) = (100, 10)
    /// The passes over the table while the shard's memory turns over once.
    ///
    /// An item must be marked as used once per stay in a main segment, which can last a quarter of
    /// a turnover, and less for a large item.
    private static let passesPerTurnover = 16.0
    /// The maximum number of positions per sweep, which bounds the time that the shard is locked.
    static let stepLimit = 2_048

    private(set) var table: HolderTable
    private var slots: [Slot] = []
    /// The position at which the next sweep begins.
    private var cursor = 0
    /// The shard's turnover at the previous sweep.
    private var turnover = 0.0

    init(byteLimit: Int, secret: UInt64) {
        table = HolderTable(byteLimit: byteLimit, secret: secret)
    }

    /// Lists a holder for a key, or returns false if there is no room.
    mutating func add(_ holder: Holder, for hash: KeyHash, fetch: UInt64) -> Bool {
        guard let slot = slot(of: holder) ?? assignSlot(to: holder) else { return false }
        slots[slot].latestFetch = max(slots[slot].latestFetch, fetch)
        return table.insert(slot, for: hash.value)
    }

    /// Stops listing a holder for a key, or returns false if a fetch has overtaken the release.
    mutating func remove(_ holder: Holder, for hash: KeyHash, release: UInt64) -> Bool {
        guard let slot = slot(of: holder) else { return true }
        guard release > slots[slot].latestFetch else { return false }
        table.remove(slot, for: hash.value)
        return true
    }

    /// Returns a key's holders, except those whose sessions are known to have ended.
    func holders(of hash: KeyHash) -> [Holder] {
        table.slots(of: hash.value).filter { slots[$0].state == .live }.map { slots[$0].holder }
    }

    /// Removes a key and returns its holders.
    mutating func take(_ hash: KeyHash) -> [Holder] {
        defer { table.remove(hash.value) }
        return holders(of: hash)
    }

    /// Returns true if a key has a holder with an unexpired session, and otherwise removes the key.
    mutating func isHeld(_ hash: KeyHash, _ sessions: borrowing ReadSessions, at now: Instant)
        -> Bool
    {
        var isHeld = false
        for slot in table.slots(of: hash.value) where review(slot, sessions, at: now) {
            isHeld = true
        }
        if !isHeld { table.remove(hash.value) }
        return isHeld
    }

    // MARK: Slots

    private func slot(of holder: Holder) -> Int? {
        slots.firstIndex { $0.holder == holder && $0.state == .live }
    }

    /// Gives a session a slot, preferably one that no entry refers to.
    private mutating func assignSlot(to holder: Holder) -> Int? {
        var slot = slots.firstIndex { $0.state == .free }
        if slot == nil, slots.count < HolderTable.slotLimit {
            slots.append(Slot(holder: holder))
            return slots.count - 1
        }
        slot = slot ?? slots.firstIndex { $0.state != .live }
        if let slot { slots[slot] = Slot(holder: holder) }
        return slot
    }

    /// Returns true if a slot's session is unexpired, and otherwise marks the slot.
    private mutating func review(_ slot: Int, _ sessions: borrowing ReadSessions, at now: Instant)
        -> Bool
    {
        guard slots[slot].state == .live, case let holder = slots[slot].holder else { return false }
        if sessions.end(of: holder.session, holder.id, at: now) != nil { return true }
        slots[slot].state = .ended
        return false
    }

    /// Marks the slots whose sessions have expired.
    mutating func review(_ sessions: borrowing ReadSessions, at now: Instant) {
        for slot in slots.indices { _ = review(slot, sessions, at: now) }
    }

    /// Removes ended sessions from the next part of the table, and visits its held keys.
    ///
    /// The part grows with `turnover`, the multiple of its memory that the shard has evicted.
    mutating func sweep(turnover: Double, visit: (KeyHash) -> Void) {
        let passes = min(1, max(0, turnover - self.turnover) * Self.passesPerTurnover)
        self.turnover = turnover
        table.releaseIfEmpty()
        guard table.count > 0 else { return (slots, cursor) = ([], 0) }
        if cursor == 0 { change(.ended, to: .clearing) }
        let gone = slots.indices.filter { slots[$0].state != .live }
        let isClearing = gone.contains { slots[$0].state != .free }
        let steps = isClearing ? Self.clearingSteps : Self.usualSteps
        let count = max(table.capacity / steps, Int(Double(table.capacity) * passes)) + 1
        let end = min(table.capacity, cursor + min(count, Self.stepLimit))
        table.sweep(cursor..<end, removing: gone, visit: visit)
        cursor = end == table.capacity ? 0 : end
        if cursor == 0 { change(.clearing, to: .free) }
    }

    private mutating func change(_ state: Slot.State, to next: Slot.State) {
        for slot in slots.indices where slots[slot].state == state { slots[slot].state = next }
    }
}
