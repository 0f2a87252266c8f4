// Progress reports from the data plane of a hand-off's source or target.

/// The progress of a hand-off, as its source or target sees it.
///
/// The leader uses these reports to build the next routing table. Each side repeats its report
/// every 200 ms until it gets a new table.
public struct HandOffReport: Equatable, Sendable {
    /// The hand-off's ID.
    public var id: UInt64
    /// The state being reported.
    public var status: Status

    /// The states of a hand-off that a node can report.
    public enum Status: UInt8, Equatable, Sendable {
        /// Sent by the source when the remaining data can be transferred in a few milliseconds.
        case caughtUp = 1
        /// Sent by the target when it has received everything and the source has stopped serving.
        case delivered
        /// Sent by the target when it has stopped waiting for the source's last writes and will
        /// reject them if they arrive.
        case undelivered
        /// Sent by either side when the hand-off cannot continue; the source keeps its arcs.
        case failed
        /// Sent by the source in place of ``caughtUp`` when the target of a quick return has every
        /// key that has changed during its absence.
        case listSent
    }

    /// Creates a report on the hand-off `id`.
    public init(id: UInt64, news: Status) {
        self.id = id
        self.status = news
    }
}
