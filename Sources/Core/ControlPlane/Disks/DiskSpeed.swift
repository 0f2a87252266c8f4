// The speed of a node's own disk, as its writes and probes have shown it.

import Primitives

/// The timing of one node's disk writes.
struct DiskSpeed: Sendable {
    /// The time from which a write is slow.
    static let slowWrite = Duration.seconds(1)
    /// The time within which a write is quick.
    static let quickWrite = Duration.milliseconds(250)
    /// The pause after which a slow disk is probed, because it may have recovered.
    private static let probePause = Duration.seconds(5)
    /// The longest time for which a server waits for the disks of the other voters.
    private static let longestPatience = Duration.seconds(5)

    /// The start of the latest write of the log.
    var writeBegan = Instant(nanoseconds: .min / 2)
    /// True while applying entries that were delayed by a slow disk and may be out of date.
    var appliesLate = false
    /// True while this candidate's own vote is not on disk, although it has asked for others.
    var isVotePending = false
    /// The leader's latest question that a quick probe has answered; 0 for none.
    private(set) var passedProbe: UInt64 = 0
    /// The question that the running probe answers; nil if none runs, and 0 if nobody has asked.
    private var runningProbe: UInt64?
    private var latest = (duration: Duration.zero, end: Instant.distantPast)

    /// True if the latest write or probe was slow.
    var isSlow: Bool { latest.duration >= Self.slowWrite }

    /// Returns true while other voters may be storing the vote that this one has just stored.
    func awaitsOtherDisks(at now: Instant) -> Bool {
        latest.duration >= Self.quickWrite
            && now < latest.end.advanced(by: min(latest.duration, Self.longestPatience))
    }

    mutating func endWrite(at now: Instant) {
        latest = (writeBegan.duration(to: now), now)
        isVotePending = false
    }

    /// Returns true if a probe must begin to answer the leader's question.
    mutating func beginProbe(answering question: UInt64) -> Bool {
        guard question != 0, question != passedProbe, runningProbe == nil, !isSlow else {
            return false
        }
        runningProbe = question
        return true
    }

    /// Returns true if a probe must begin to see whether a slow disk has recovered.
    mutating func beginProbeIfDue(at now: Instant) -> Bool {
        guard isSlow, runningProbe == nil, now >= latest.end.advanced(by: Self.probePause) else {
            return false
        }
        runningProbe = 0
        return true
    }

    /// Records a probe, and returns true if the leader must hear of it.
    mutating func endProbe(after duration: Duration, at now: Instant) -> Bool {
        latest = (duration, now)
        guard let question = runningProbe.take(), question != 0, duration < Self.quickWrite else {
            return false
        }
        passedProbe = question
        return true
    }
}
