// The versions that a shard issues. Their times tell an owed delete whether an item was written
// after the write that it stands for.
import Primitives

/// A shard's epoch and version counter, and the times at which the counter has risen.
struct IssuedVersions {
    var epoch: UInt64
    var counter: UInt64
    var times = WriteTimes()

    var latest: Version { Version(epoch: epoch, counter: counter) }
}

/// A shard's record of the times at which it issued its versions.
///
/// The record is approximate, and never makes an item look newer than it is. The shard must clear
/// it whenever an old value gets a new version.
struct WriteTimes {
    /// The shortest time between two marks.
    private static let spacing = Interval.milliseconds(10)
    /// The time that the marks cover; an earlier time counts as that of the oldest mark.
    private static let span = Interval.seconds(86_400)
    /// The number of marks at which they are thinned out.
    static let limit = 384

    /// The time from which a write needs a new mark.
    private(set) var nextMark = Instant.distantPast
    /// Each mark says that all versions above `latest` were issued at or after `time`.
    private(set) var marks: [(time: Instant, latest: Version)] = []

    /// Records the latest version before a write.
    mutating func mark(_ latest: Version, at now: Instant) {
        if marks.count == Self.limit { thinOut(at: now) }
        marks.append((now, latest))
        nextMark = now + Self.spacing
    }

    /// Keeps one mark in each period of up to a sixteenth of its age, which are fewer than 350.
    private mutating func thinOut(at now: Instant) {
        var lastKept: Int64?
        let start = now - Self.span
        marks.removeAll { mark in
            let time = mark.time.nanoseconds
            // Periods are powers of two, so that a short one lies within the longer ones that
            // follow.
            let shift = 59 - (now - mark.time).nanoseconds.leadingZeroBitCount
            if mark.time < start { return true }
            if let lastKept, lastKept >> shift == time >> shift { return true }
            lastKept = time
            return false
        }
    }

    mutating func removeAll() {
        marks.removeAll(keepingCapacity: true)
        nextMark = .distantPast
    }

    /// Returns a version above which all were issued at or after `time`; nil if none is known.
    func latestVersion(before time: Instant) -> Version? { marks.first { $0.time >= time }?.latest }
}

extension ShardInstance {
    /// Records the time of a client's write, before its version is issued.
    @inline(__always)
    mutating func noteWrite(at now: Moment) {
        if now.instant >= versions.times.nextMark { markWrite(at: now.instant) }
    }

    @inline(never)
    private mutating func markWrite(at now: Instant) {
        // Old items arrive with new versions during a hand-off.
        if sink == nil { versions.times.mark(versions.latest, at: now) }
    }
}
