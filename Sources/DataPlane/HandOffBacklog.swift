// The items that a hand-off has to send beside those that its scan meets next, and whether clients
// add to them faster than they are sent.
import Primitives

/// Items that wait to be sent in one shard's stream of a hand-off.
struct HandOffBacklog {
    /// With fewer keys and bytes left, the rest of a shard takes the target a millisecond or two.
    static let (keyLimit, byteLimit) = (512, 512 << 10)
    /// With more keys left, whoever changes them has to slow down, until a part of them is left:
    /// when the scan is over, and while it runs.
    static let (outrunLimit, scanOutrunLimit) = (1 << 11, 1 << 14)
    /// With more keys left, some are sent though the scan still runs.
    static let patientLimit = 1 << 13
    /// Clients that change a few keys all the time are slowed down, too, once nothing else has been
    /// left for so long.
    private static let patienceNanoseconds: Int64 = 1_000_000_000

    /// Keys that clients have changed.
    var changed = ChangedKeys()
    /// Large items that the scan has met.
    var large = ChangedKeys()
    /// The mean size of a changed key, by those that were sent of late.
    private var changeBytes = 0
    /// The time since which there has been nothing left but changes.
    private var changesSince: Instant?
    /// True while keys are changed faster than they are sent: from too many left until few are
    /// left, as it would otherwise stay at the limit for ever.
    private(set) var isFallingBehind = false

    /// True if the rest of the changes can be sent at once.
    var isShort: Bool {
        changed.count <= Self.keyLimit && changed.count * changeBytes <= Self.byteLimit
    }

    /// Notes that changed keys were sent.
    mutating func noteSent(keys: Int, bytes: Int) {
        guard keys > 0 else { return }
        changeBytes = (changeBytes * 3 + bytes / keys) / 4
    }

    /// Compares what is left with the limits.
    mutating func judge(isScanning: Bool) {
        let (most, few) =
            isScanning
            ? (Self.scanOutrunLimit, Self.patientLimit / 2) : (Self.outrunLimit, Self.keyLimit / 2)
        if changed.count > most { isFallingBehind = true }
        if changed.count <= few && (isScanning || isShort) { isFallingBehind = false }
    }

    /// As ``judge(isScanning:)`` after the scan: keys that are changed all the time, few as they
    /// are, would keep the arcs where they are for ever.
    mutating func judge(at now: Instant) {
        judge(isScanning: false)
        guard large.isEmpty else { return }
        let since = changesSince ?? now
        changesSince = since
        if now.nanoseconds - since.nanoseconds >= Self.patienceNanoseconds, !isShort {
            isFallingBehind = true
        }
    }

    /// The stream begins anew.
    mutating func restart() { changesSince = nil }
}
