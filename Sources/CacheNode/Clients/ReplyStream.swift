// Replies that are longer than memory should hold: composed a piece at a time, as fast as the
// client reads.
internal import Primitives

/// The state of a stream after a step.
enum StreamStep {
    /// There is more to be had at once.
    case more
    /// There may be more later; the loop's bell rings then.
    case waiting
    /// That was all.
    case ended
    /// Its command has failed, and its client wants no answer: the connection ends.
    case failed

    /// Bytes of a stream composed at a time.
    static let pieceBytes = 64 << 10
}

/// A reply too long to be composed at once, such as a dump of all keys: continued whenever the
/// client has read what there was.
protocol ReplyStream {
    /// True if input of the client is dropped meanwhile, instead of being its next commands.
    var discardsInput: Bool { get }
    /// True if it matters that the client may hang up while it waits.
    var watchesClient: Bool { get }

    /// Appends some more, at most about ``StreamStep/pieceBytes``.
    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep

    /// The connection has ended first.
    func abandon(_ shared: NodeShared)

    /// Drops the command without running it, because a silent command before it has failed.
    func cancel(_ shared: NodeShared)
}

extension ReplyStream {
    var discardsInput: Bool { false }
    var watchesClient: Bool { false }

    func abandon(_ shared: NodeShared) {}
    func cancel(_ shared: NodeShared) { abandon(shared) }
}
