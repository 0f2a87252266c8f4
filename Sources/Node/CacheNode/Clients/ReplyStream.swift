// Replies too long to buffer whole, produced in chunks as fast as the client reads.
internal import Primitives

/// The state of a streamed reply after it has produced a chunk.
enum StreamStep {
    /// More output is available immediately.
    case more
    /// More output may follow; the loop is woken when it does.
    case waiting
    /// The stream is complete.
    case ended
    /// A `noreply` command failed, so the connection must close.
    case failed

    /// The approximate size of each chunk of a streamed reply, in bytes.
    static let pieceBytes = 64 << 10
}

/// A reply too long to build at once, such as a key dump, produced in chunks as the client reads.
protocol ReplyStream {
    /// True if input that arrives during the stream is discarded rather than run afterwards.
    var discardsInput: Bool { get }
    /// True if the stream needs to know when a waiting client disconnects.
    var watchesClient: Bool { get }
    /// True if the command is quiet or has `noreply`, so that its success sends nothing.
    var isQuiet: Bool { get }
    /// The command, if another process may execute it again after ``abandon(_:)``.
    var repeatableCommand: [UInt8]? { get }

    /// Appends the next chunk of up to about ``StreamStep/pieceBytes`` bytes.
    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep

    /// Cleans up after the connection closed before the stream ended.
    func abandon(_ shared: NodeShared)

    /// Drops the command without running it, because an earlier `noreply` command has failed.
    func cancel(_ shared: NodeShared)
}

extension ReplyStream {
    var discardsInput: Bool { false }
    var watchesClient: Bool { false }
    var isQuiet: Bool { false }
    var repeatableCommand: [UInt8]? { nil }

    func abandon(_ shared: NodeShared) {}
    func cancel(_ shared: NodeShared) { abandon(shared) }
}
