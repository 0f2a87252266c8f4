// Lets hand-offs and backups copy values that are on flash.
//
// Such a value passes through the memory of both nodes, and returns to flash at once. Otherwise
// the copied values would fill memory, and evict every item that cannot go to flash.
public import Primitives

extension Store {
    /// Starts to read a reference's value, so that a hand-off or backup finds it in memory later.
    ///
    /// `mayWait` is false if clients wait for the value to be sent.
    ///
    /// - Returns: False if the device does not answer, in which case the item has been removed.
    public mutating func load(_ item: Item, mayWait: Bool, at now: Instant) -> Bool {
        guard let device = flash.device, !device.isStalled || mayWait && waits(for: device, at: now)
        else {
            lose(item)
            return false
        }
        if !device.isStalled {
            flash.stall = nil
            requestValue(of: item)
        }
        return true
    }

    private mutating func waits(for device: any FlashDevice, at now: Instant) -> Bool {
        // A waiting scan asks several times a second, so a longer gap means another stall.
        let earlier = flash.stall.flatMap { now < $0.seen.advanced(by: .seconds(5)) ? $0 : nil }
        let began = earlier?.began ?? now
        flash.stall = (began, now)
        return now < began.advanced(by: device.stallLimit)
    }

    /// Moves a loaded value back to flash after it was sent, unless clients have read it twice.
    ///
    /// A value that was read once is rewritten if the log will soon pass it. Otherwise it keeps
    /// that count if `keepsCount` is true; a scan for read items must not find it again.
    public mutating func unload(
        _ key: RawSpan, hash: KeyHash, keepsCount: Bool = false, at now: Instant
    ) {
        guard let log = flash.device?.log,
            let item = find(key, hash: hash, at: now, notBefore: .lowest), item.isLoaded,
            let place = item.layout.place
        else { return }
        let wasRead = Index.frequency(item.word) > 0
        demote(key, hash: hash, to: wasRead ? nil : place, at: now)
        if keepsCount, wasRead, log.isRecent(place),
            let reference = find(key, hash: hash, at: now, notBefore: .lowest)
        {
            noteUse(reference)
        }
    }

    /// Stores an item from another node, whose value goes to flash if that is where it belongs.
    ///
    /// A value that is on flash already keeps its place. A new key's value goes there if nobody has
    /// read it and memory has run out. A changed value stays in memory, as it may change again.
    public mutating func putCopy(
        _ key: RawSpan, hash: KeyHash, value: RawSpan, attributes: ItemAttributes, wasRead: Bool,
        at now: Instant
    ) throws(StoreError) {
        var (isCold, place) = (false, FlashPlace?.none)
        if flash.device != nil && flash.references > 0 {
            let old = find(key, hash: hash, at: now, notBefore: .lowest)
            if let old, old.attributes.cas == attributes.cas, let known = old.flashValue?.place,
                value.withUnsafeBytes({ known.matches($0) })
            {
                place = known
            }
            isCold = place != nil || old == nil && !wasRead
            // Rewrite a value that is in use if the log will soon overwrite it.
            if wasRead, let known = place, flash.device?.log.isRecent(known) != true { place = nil }
        }
        let item = try put(key, hash: hash, value: value, attributes: attributes, at: now)
        if wasRead { noteRead(item, at: now) }
        guard isCold else { return }
        demote(key, hash: hash, to: place, at: now)
    }
}

extension Item {
    /// True if the value has come back from flash unchanged, and was read at most once.
    public var isLoaded: Bool {
        layout.options.contains(.place) && !layout.isReference && Index.frequency(word) <= 1
    }
}
