// Tracks the items that a hand-off must send in addition to those sent by its scan of the shard.
// Also detects when clients change keys faster than the hand-off can send them.
import Primitives

/// The items waiting to be sent in one shard's hand-off stream.
struct HandOffBacklog {
    /// The maximum number of keys in a backlog that counts as short.
    static let keyLimit = 512
    /// Its maximum size; the target can apply that much in a millisecond or two.
    static let byteLimit = 512 << 10
    /// The number of queued keys at which writers are throttled after the scan.
    static let outrunLimit = 1 << 11
    /// The number at which they are throttled during the scan.
    static let scanOutrunLimit = 1 << 14
    /// The number of queued keys above which changes are sent even while the scan is running.
    static let sendDuringScanLimit = 1 << 13
    /// The time after the scan at which writers are throttled if the backlog is still not short.
    ///
    /// This happens when clients keep rewriting a few keys.
    private static let throttleDelay = Interval.seconds(1)
    /// The time for which writers stay throttled after the backlog has become short.
    ///
    /// The arcs switch their owner in this time. Unthrottled writers would fill the backlog first.
    private static let releaseDelay = Interval.milliseconds(500)

    /// Keys that clients have changed.
    var changed = ChangedKeys()
    /// The keys of large items, which the scan skipped so that they can be sent individually later.
    var large = ChangedKeys()
    /// A moving average of the bytes sent per changed key.
    private var changeBytes = 0
    /// The time at which everything except changed keys had been sent.
    private var changesSince: Instant?
    /// The last time after the scan at which the backlog was too long to stop throttling.
    private var lastLong = Instant.distantPast
    /// True while keys change faster than they are sent.
    ///
    /// The flag is set when the backlog is too long and cleared only when it is short again.
    /// Without this hysteresis the backlog would stay at the limit forever.
    private(set) var isFallingBehind = false

    /// True if the remaining changes are few enough to send at once.
    var isShort: Bool {
        changed.count <= Self.keyLimit && changed.count * changeBytes <= Self.byteLimit
    }

    /// Updates the average size of a change after changed keys were sent.
    mutating func noteSent(keys: Int, bytes: Int) {
        guard keys > 0 else { return }
        changeBytes = (changeBytes * 3 + bytes / keys) / 4
    }

    /// Updates ``isFallingBehind`` from the length of the backlog.
    mutating func updateThrottling(isScanning: Bool) {
        if changed.count > (isScanning ? Self.scanOutrunLimit : Self.outrunLimit) {
            isFallingBehind = true
        }
        if isScanning, changed.count <= Self.sendDuringScanLimit / 2 { isFallingBehind = false }
    }

    /// Updates ``isFallingBehind`` after the scan, also taking elapsed time into account.
    ///
    /// Otherwise a few constantly rewritten keys could keep the hand-off from ever finishing.
    mutating func updateThrottling(at now: Instant) {
        updateThrottling(isScanning: false)
        if changed.count > Self.keyLimit / 2 || !isShort { lastLong = now }
        if now - lastLong >= Self.releaseDelay { isFallingBehind = false }
        guard large.isEmpty else { return }
        let since = changesSince ?? now
        changesSince = since
        if now - since >= Self.throttleDelay, !isShort {
            isFallingBehind = true
        }
    }

    /// Resets the timer when the stream restarts.
    mutating func restart() { changesSince = nil }
}
