// A `flush_all` with a delay is logged before it is acknowledged, and the leader runs it when it is
// due. It therefore does not depend on the node that received it.
//
// A node times the delay on its own clock. Only one that has learned of the flush late, from a
// replayed log or a snapshot, relies on the date.

public import Placement
package import Primitives

/// A flush of all items that is due later.
public struct DelayedFlush: Equatable, Sendable {
    /// The peer protocol version from which a leader runs delayed flushes.
    static let protocolVersion: UInt16 = 26
    /// The longest delay, about a century, with which no time overflows.
    static let secondsLimit = 3_000_000_000

    /// The delay.
    var seconds: Int
    /// The time at which it is due on the proposer's wall clock, in milliseconds since 1970.
    var unixMilliseconds: UInt64
}

extension Topology {
    /// True if every member would run a ``DelayedFlush`` as the leader.
    public var logsDelayedFlushes: Bool {
        members.allSatisfy { $0.protocolVersion >= DelayedFlush.protocolVersion }
    }
}

extension ControlPlaneInstance {
    /// Returns the command that schedules a flush, and replaces any earlier schedule.
    func flushCommand(after seconds: Int, at now: Instant) -> Command {
        let seconds = min(max(0, seconds), DelayedFlush.secondsLimit)
        let date = (dateOfZero ?? 0) + now.nanoseconds / 1_000_000 + Int64(seconds) * 1_000
        return .flushLater(DelayedFlush(seconds: seconds, unixMilliseconds: UInt64(clamping: date)))
    }

    /// The time on this node's clock at which the delayed flush is due; nil if there is none.
    var flushTime: Instant? {
        guard let flush = state.delayedFlush else { return nil }
        if let timed = flushing.timed, timed.flush == flush { return timed.due }
        let limit = Int64(DelayedFlush.secondsLimit) * 1_000
        let date = Int64(min(flush.unixMilliseconds, UInt64(Int64.max / 2)))
        return Instant(nanoseconds: min(max(0, date - (dateOfZero ?? 0)), limit) * 1_000_000)
    }

    /// Returns the flush if it is due, unless the log has already run or replaced it.
    func dueFlush(at now: Instant) -> Command? {
        guard let flushTime, now >= flushTime else { return nil }
        for command in unappliedCommands {
            switch command {
            case .flush, .flushLater: return nil
            default: continue
            }
        }
        return .flush
    }
}

// In Protobuf's wire format; the schema is DelayedFlush in proto/control.proto.
extension DelayedFlush: ProtobufMessage {
    package static var blank: Self { Self(seconds: 0, unixMilliseconds: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.int(1, &seconds, limit: Self.secondsLimit)
        try fields.varint(2, &unixMilliseconds)
    }
}
