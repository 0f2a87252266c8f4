// The possible results of parsing a line.

/// The result of parsing the bytes at the start of a buffer.
public enum ParseStatus: Equatable, Sendable {
    /// One command line was read.
    case complete
    /// The line is incomplete; parse again from the same offset once more bytes have arrived.
    case needMore
    /// The line is invalid. ``Command/lineCount`` holds its length unless the error closes the
    /// connection. ``Command/verb``, ``Command/key``, ``Command/valueCount`` and
    /// ``Command/noreply`` hold whatever was parsed before the error.
    case failed(ProtocolError)
}
