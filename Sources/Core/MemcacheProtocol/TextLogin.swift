// Text protocol authentication as in memcached: the client sends `set KEY 0 0 N` with the value
// `user password`.
/// The result of parsing the next line from a client that has not logged in yet.
///
/// Until the client logs in, the server executes none of its commands and keeps no state for it
/// except the received bytes.
public enum TextLogin {
    /// The input is incomplete. `neededBytes` is the total size needed, or 0 if the end of the line
    /// has not arrived yet.
    case incomplete(neededBytes: Int)
    /// The line is too long, so the connection is closed without a reply.
    case noLine
    /// The next `byteCount` bytes of input are rejected, and the given error reply is sent.
    ///
    /// `closes` is true if the connection must be closed, because the data that follows could be
    /// mistaken for a command.
    case refused(StaticString, byteCount: Int, closes: Bool = false, stranger: ProtocolError? = nil)
    /// A user name and a password.
    case credentials([UInt8], [UInt8], byteCount: Int)

    /// The maximum line length before login, which is the same as after login.
    private static let lineBytes = 2_048
    /// The maximum length of the `user password` value.
    public static let credentialBytes = 1_024
    /// The number of rejected lines after which the connection is closed.
    public static let refusalLimit = 16
    /// The command by which a client finds out whether a server has accounts.
    ///
    /// Such a server replies with ``demand``. Others ignore the argument and send their version.
    public static let probe = "version login\r\n"
    /// The reply to a command from a client that must log in first, without its line end.
    public static let demand = "CLIENT_ERROR unauthenticated"

    /// Parses one line and its data block.
    public init(_ bytes: UnsafeRawBufferPointer) {
        guard let end = bytes.prefix(Self.lineBytes + 1).firstIndex(of: 10) else {
            self = bytes.count > Self.lineBytes ? .noLine : .incomplete(neededBytes: 0)
            return
        }
        let words = bytes[..<end].split(maxSplits: 6) { $0 == 32 || $0 == 13 }
        guard words.count >= 5, words[0].elementsEqual("set".utf8),
            let count = Int(String(decoding: words[4], as: UTF8.self)), count >= 0
        else {
            let stranger = Self.beginning(of: words)
            self = .refused(
                "CLIENT_ERROR unauthenticated\r\n", byteCount: end + 1, closes: stranger != nil,
                stranger: stranger)
            return
        }
        guard count <= Self.credentialBytes else {
            self = .refused(
                "CLIENT_ERROR authentication failure\r\n", byteCount: end + 1, closes: true)
            return
        }
        let needed = end + 1 + count + 2
        guard bytes.count >= needed else {
            self = .incomplete(neededBytes: needed)
            return
        }
        self = Self.read(Array(bytes[(end + 1)..<needed]), byteCount: needed)
    }

    /// Parses `user password` and the line ending after it.
    private static func read(_ block: [UInt8], byteCount: Int) -> TextLogin {
        let text = block.dropLast(2)
        guard block.suffix(2) == [13, 10] else {
            // The value is longer than declared, and its remainder must not be parsed as a command.
            return .refused(
                "CLIENT_ERROR bad command line termination\r\n", byteCount: byteCount, closes: true)
        }
        guard let space = text.firstIndex(of: 32) else {
            return .refused(
                "CLIENT_ERROR bad authentication token format\r\n", byteCount: byteCount)
        }
        return .credentials(
            Array(text[..<space]), Array(text[(space + 1)...]), byteCount: byteCount)
    }

    /// Returns an error if the line starts a storage command, an HTTP request or a PROXY header.
    ///
    /// Such a connection must be closed, because an attacker may have embedded a login in the data
    /// that follows, or may receive the reply to this line.
    private static func beginning(of words: [Slice<UnsafeRawBufferPointer>]) -> ProtocolError? {
        guard let first = words.first, let last = words.last else { return nil }
        if last.starts(with: "HTTP/".utf8) { return ProtocolError(.httpRequest, .close) }
        return beginnings.first { $0.words.contains { first.elementsEqual($0.utf8) } }
            .map { ProtocolError($0.reason, .close) }
    }

    private static let beginnings: [(reason: ProtocolError.Reason, words: [String])] = [
        (.forbidden, ["add", "replace", "append", "prepend", "cas", "ms"]),
        (.httpRequest, ["POST", "Host:"]), (.proxyHeader, ["PROXY", "QUIT"]),
    ]
}
