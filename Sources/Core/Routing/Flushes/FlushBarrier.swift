// Orders a node's commands after the flushes that it received before them.
//
// A flush takes effect on each node when that node installs it. Until all have, a read of a flushed
// key could return a stale item, so it misses. A write could be removed by the earlier flush, so it
// waits. This matters when a client sends `flush_all noreply` and continues on another connection.
public import MemcacheProtocol
internal import Primitives

/// One event loop's view of its node's flushes in flight.
public struct FlushBarrier: Sendable {
    /// True while a flush is in flight and has not timed out.
    public private(set) var isInFlight = false
    /// The prefixes of the flushes in flight; `flush_all` has an empty prefix.
    private var prefixes: [[UInt8]] = []
    /// The sequence number of the latest flush, and the time when this loop first saw it.
    private(set) var latest = (number: UInt64(0), since: Instant(nanoseconds: 0))
    /// True if another loop has received a flush since this loop last read its clock.
    private var hasMissedFlush = false
    /// The clients resumed in this iteration, whose next command has waited already.
    ///
    /// Without them, a steady stream of later flushes could delay a write forever.
    var released: [ConnectionNumber] = []

    /// Records a flush that this loop has just received; `number` is from ``PendingFlushes``.
    mutating func begin(_ prefix: [UInt8], number: UInt64, at now: Instant) {
        isInFlight = true
        prefixes.append(prefix)
        if number > latest.number + 1 { hasMissedFlush = true }
        latest = (number, now)
    }

    /// Returns true if a flush in flight covers the key.
    @usableFromInline @inline(never)
    func covers(_ key: UnsafeRawBufferPointer) -> Bool {
        prefixes.contains { key.starts(with: $0) }
    }

    /// Returns true if a flush in flight may cover a key of a retrieval.
    ///
    /// If the command line is incomplete, the result is always true.
    @usableFromInline @inline(never)
    func coversAny(of command: borrowing Command, in input: UnsafeRawBufferPointer) -> Bool {
        var keys = KeyList(command)
        while let key = keys.next(in: input.bytes) {
            if covers(UnsafeRawBufferPointer(rebasing: input[key])) { return true }
        }
        return command.continues
    }

    /// Returns true if a client's write must wait, given whether a flush in flight covers its key.
    mutating func holds(_ connection: ConnectionNumber?, isCovered: Bool) -> Bool {
        let hasWaited = released.contains { $0 == connection }
        if hasWaited { released.removeAll { $0 == connection } }
        return isCovered && !hasWaited
    }

    /// Returns true if no flush is in flight and ``review(_:_:at:)`` has seen the last one end.
    func isIdle(_ progress: PendingFlushes.Progress) -> Bool {
        progress == (latest.number, latest.number) && !isInFlight && prefixes.isEmpty
    }

    /// Updates the flushes in flight.
    mutating func review(
        _ progress: PendingFlushes.Progress, _ current: () -> [[UInt8]], at now: Instant
    ) {
        let (asked, done) = progress
        if asked != latest.number || hasMissedFlush { latest = (asked, now) }
        hasMissedFlush = false
        if asked > done || !prefixes.isEmpty { prefixes = current() }
        isInFlight =
            asked > done && now < latest.since + (WaitReason.flush.timeout ?? .zero)
    }
}

extension ClusterRouter {
    /// Records a cluster-wide flush that one of this loop's clients has just sent.
    public mutating func beginFlush(_ prefix: [UInt8], number: UInt64) {
        barrier.begin(prefix, number: number, at: now.instant)
    }

    /// Learns of the node's flushes and resumes the clients that waited; call it in every iteration
    /// after ``beginTurn(at:)``.
    ///
    /// `prefixes` returns the prefixes of the flushes in flight, and is called only if there may be
    /// any.
    public mutating func reviewFlushes(
        _ progress: PendingFlushes.Progress, prefixes: () -> [[UInt8]]
    ) {
        if !barrier.isIdle(progress) { review(progress, prefixes) }
    }

    @inline(never)
    private mutating func review(_ progress: PendingFlushes.Progress, _ prefixes: () -> [[UInt8]]) {
        barrier.review(progress, prefixes, at: now.instant)
        let isInFlight = barrier.isInFlight
        let done = progress.done
        let over = responder.unpause(.flush) { !isInFlight || done >= $0 }
        barrier.released = isInFlight ? barrier.released + over : []
    }
}
