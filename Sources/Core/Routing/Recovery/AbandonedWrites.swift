// Keeps a write whose client has given up from replacing a newer one.
//
// A client that times out closes its connection, and may then write the same key over another
// connection or through another node. Its first write is still on its way:
//
//     unread, in a stalled event loop or a paused connection ─▶ refused, and its key is deleted
//     waiting for an owner ───────────────────────────────────▶ never sent, and a delete is owed
//     sent to a stalled owner ────────────────────────────────▶ a delete is sent right behind it
//
// A backed-up key is never deleted for this reason: it keeps its old value, and a write that is in
// flight has a short deadline instead. A `cas` cannot replace a newer value, so it runs as usual.
//
// Many clients close right after a write without waiting for the reply, so a hang-up alone proves
// nothing. It counts only after a wait in which a client may have timed out.
public import MemcacheProtocol
public import Primitives

/// The requests of a connection that must not be sent any more; each case includes those before it.
enum Abandonment: Comparable { case none, slowReads, backedUp, all }

/// Detects that an event loop has stalled for so long that its clients may have timed out.
public struct StallWatch: Sendable {
    /// The shortest wait after which a hang-up counts as a timeout.
    public static let timeout = Timing.hangUpWait
    /// The longest sleep of a thread that watches for other threads; half of ``timeout``.
    public static let checkInterval = timeout / 2

    @usableFromInline var lastCheck: Instant
    @usableFromInline var lastStall = Instant.distantPast

    /// Creates the watch of an event loop that starts now.
    public init(at now: Instant) { lastCheck = now }

    /// Returns true if ``timeout`` has passed since the previous call.
    ///
    /// The event loop must then report every client that has hung up, before it executes anything.
    @inlinable
    public mutating func hasStalled(at now: Instant) -> Bool {
        defer { lastCheck = now }
        let hasStalled = now - lastCheck >= Timing.hangUpWait
        if hasStalled { lastStall = now }
        return hasStalled
    }

    /// Excuses the time that the event loop has slept, unless the whole process has just stalled.
    ///
    /// `other` is the watch of a thread that has kept checking in the meantime.
    public mutating func endSleep(watchedBy other: StallWatch, at now: Instant) {
        if !other.isRecent(at: now) { lastCheck = max(lastCheck, other.lastCheck) }
    }

    /// Returns true if the last stall is so recent that a client's hang-up may still be arriving.
    ///
    /// A hang-up waits behind the input that did not fit into the socket's receive buffer.
    public func isRecent(at now: Instant) -> Bool { now - lastStall < Self.timeout }
}

extension Command {
    /// The error for a value that is not stored because its client has given up.
    public static var abandonedError: StaticString {
        "SERVER_ERROR not stored: the client hung up during a restart or stall\r\n"
    }

    /// The oversize write that stands in for this one once its client has given up.
    ///
    /// Refusing it deletes the old item, unless this write is an `add` or needs a matching CAS.
    public var abandoned: Command {
        var command = self
        command.verb = isAdd || needsMatchingCAS ? .add : .set
        return command
    }

    /// True if this write stores its value only in an item with a given CAS unique.
    public var needsMatchingCAS: Bool {
        guard meta.mode == UInt8(ascii: "A") || meta.mode == UInt8(ascii: "P") else {
            return verb == .cas || meta.has("C") && !meta.has("I") && !isAdd
        }
        return meta.compareCAS != 0 && !meta.has("N")
    }

    /// True if the command stores only a key that has no item.
    public var isAdd: Bool { verb == .add || verb == .metaSet && meta.mode == UInt8(ascii: "E") }
}

extension ClusterRouter {
    /// Handles a client's hang-up, and returns true if its unexecuted values must be refused.
    ///
    /// `afterStall` is true if the event loop found the hang-up at the end of its own stall.
    public mutating func hangUp(_ connection: RoutedConnection, afterStall: Bool = false) -> Bool {
        let isLate = afterStall || connection.hasWaitedLong(at: host.now)
        guard let queue = connection.queue else { return isLate }
        endWaits(afterHangUpOf: queue)
        return forwarder.hangUp(queue, isLate: isLate, &responder)
    }
}

extension Forwarder {
    /// The wait for an owner that shows an outage; a key moves faster between healthy nodes.
    private static let ownerlessWait = Interval.milliseconds(50)

    /// Gives up the writes of a client that has hung up, if it may have timed out.
    ///
    /// - Returns: True if `isLate` is true or a value has been on its way for that long.
    mutating func hangUp(_ connection: ConnectionNumber, isLate: Bool, _ responder: inout Responder)
        -> Bool
    {
        guard let queue = responder.replies.connections.find(connection), !queue.pointee.isPeer
        else { return isLate }
        queue.pointee.abandoned = max(queue.pointee.abandoned, .slowReads)
        guard queue.pointee.waitingCount > 0 else { return isLate }
        guard !queue.pointee.hasGivenUp else { return true }
        let now = now
        let sent = values(of: connection, responder)
        let hasGivenUp =
            isLate || sent.contains { now - $0.began >= StallWatch.timeout }
        let outageStart = now - Self.ownerlessWait
        let isInOutage = responder.waits.parked[.owner].contains {
            $0.request.connection == connection && $0.write != nil
                && $0.request.beganAt <= outageStart
        }
        if hasGivenUp || isInOutage {
            responder.waits.parked.giveUp(.clientGone) {
                $0.request.connection == connection && $0.write != nil
            }
        }
        if hasBackedUpWrite(of: connection, since: outageStart, responder) {
            queue.pointee.abandoned = .backedUp
        }
        guard hasGivenUp else { return false }
        queue.pointee.abandoned = .all
        for value in sent {
            guard let key = parser.replacedKey(of: value.line) else { continue }
            oweAndSend(key, since: value.end, &responder)
        }
        return true
    }

    /// Returns true if a connection's write of a backed-up key has been on its way since `time`.
    ///
    /// A `noreply` write does not count, because its client has not been waiting for it.
    private func hasBackedUpWrite(
        of connection: ConnectionNumber, since time: Instant, _ responder: borrowing Responder
    ) -> Bool {
        guard faults.hasBackups else { return false }
        func isWaiting(_ request: PendingRequest) -> Bool {
            request.connection == connection && request.isBackedUp && request.failure == .error
                && request.beganAt <= time
        }
        var isFound = responder.waits.parked[.owner].contains { isWaiting($0.request) }
        for case let link? in links.places {
            link.pointee.state.open?.pointee.forEach { isFound = isFound || isWaiting($0) }
        }
        return isFound
    }

    /// Returns the command lines of a connection's values that are in flight or about to be sent.
    ///
    /// `end` is the latest time at which a value can be stored.
    private func values(of connection: ConnectionNumber, _ responder: borrowing Responder) -> [(
        line: [UInt8], began: Instant, end: Instant
    )] {
        func isValue(_ request: PendingRequest) -> Bool {
            request.connection == connection && request.verb.hasDataBlock && !request.isBackedUp
        }
        var found = responder.waits.parked.all.filter { $0.link != nil && isValue($0.request) }
            .map {
                (
                    $0.text, $0.request.beganAt,
                    $0.end + Timing.request
                )
            }
        for case let link? in links.places {
            link.pointee.state.open?.pointee.forEach {
                guard isValue($0) && $0.line >= 0 else { return }
                found.append((link.pointee.lines[$0.line], $0.beganAt, $0.deadline))
            }
        }
        return found
    }
}

extension RequestParser {
    /// Returns the key of a write, or nil if the write cannot replace a newer value.
    fileprivate func replacedKey(of line: [UInt8]) -> [UInt8]? {
        var command = Command(verb: .version, lineCount: 0)
        let isParsed = parse(line.span.bytes, from: 0, into: &command) == .complete
        return isParsed && command.abandoned.verb == .set ? key(of: line) : nil
    }
}
