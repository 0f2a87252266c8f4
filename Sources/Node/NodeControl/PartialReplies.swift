/// The clients that get the first bytes of a late reply early (`--partial-replies`).
///
/// Those bytes keep most libraries from timing out, but a few take them for the whole reply.
public enum PartialReplies: String, CaseIterable, Sendable {
    /// No client.
    case off
    /// The clients of the Unix socket.
    case unix
    /// All clients.
    case on

    /// Returns true if a client gets them, given whether it uses a Unix socket.
    package func includesClient(isUnix: Bool) -> Bool { self == .on || self == .unix && isUnix }
}
