// The replies that a client gets when the owner of its key is unreachable or does not respond.
public import MemcacheProtocol
public import Primitives

/// The way a forwarded command's failure is reported to its client.
///
/// A read becomes a miss, and a write gets an error. If the command expects no reply, the
/// connection is closed, because there is no other way to notify the client.
///
/// A client that asked for a fill lease is told that another client holds it, so that it retries
/// shortly. An error would make all such clients query the backing database at once.
public enum ForwardFailure: UInt8, Sendable {
    /// Nothing is sent, so the client sees the affected keys as misses.
    case nothing
    /// The client gets `END`, as if none of its keys were found.
    case end
    /// The client gets `EN`, the miss reply of a meta get.
    case metaMiss
    /// The client gets the `Z` flag, which says that another client is filling the key.
    ///
    /// `fillingValue` is the same reply with an empty value.
    case filling
    case fillingValue
    /// The client gets a `SERVER_ERROR` line.
    case error
    /// The connection is closed.
    case close
    /// The result is discarded even on success, because the client is sent a separate reply.
    case silent

    /// Chooses the failure mode for a single-key command.
    public init(_ command: Command) {
        switch command.verb {
        case .get, .gets: self = .end
        case .metaDebug: self = .metaMiss
        case .metaGet:
            let meta = command.meta
            if meta.has("N"), !meta.has("T"), !meta.has("E") {
                self = meta.has("v") ? .fillingValue : .filling
                return
            }
            let changes = ["N", "R", "T", "E"].contains { meta.has($0) }
            self = changes ? .error : command.noreply ? .nothing : .metaMiss
        // A quiet (`q` or `noreply`) command has no reply that could report the failure, so the
        // connection is closed instead.
        default: self = command.noreply ? .close : .error
        }
    }

    /// Chooses the failure mode for one key of a retrieval, which may be one of several keys.
    public init(_ verb: Verb, isPart: Bool) {
        let changes = verb == .gat || verb == .gats
        // A multi-key `gat` fails as a whole, because it may already have touched some keys.
        self = changes ? (isPart ? .close : .error) : isPart ? .nothing : .end
    }

    /// True if the command may change an item.
    public var isOfChange: Bool {
        switch self {
        case .nothing, .end, .metaMiss: false
        case .filling, .fillingValue, .error, .close, .silent: true
        }
    }

    /// True if the client cannot tell the failure from a key without an item.
    var isMiss: Bool { !isOfChange || self == .filling || self == .fillingValue }

    /// The error for a key that this node owns but cannot serve, because it has no serve lease.
    public static let withheld: StaticString = "SERVER_ERROR no serve lease\r\n"

    /// Returns the reply to send to the client.
    ///
    /// - Parameters:
    ///   - isKnown: True if the command is known not to have been executed.
    ///   - isWithheld: True if the reason is that this node has no serve lease.
    ///   - echo: The key and opaque flags that a meta get asked for, which clients use to match
    ///     replies to requests.
    /// - Returns: The reply, which may be empty.
    func reply(isKnown: Bool, isWithheld: Bool = false, repeating echo: [UInt8]? = nil) -> [UInt8] {
        func line(_ start: String, _ end: String) -> [UInt8] {
            Array(start.utf8) + (echo ?? []) + Array(end.utf8)
        }
        switch self {
        case .nothing, .close, .silent: return []
        case .end: return Array("END\r\n".utf8)
        case .metaMiss: return line("EN", "\r\n")
        case .filling: return line("HD", " Z\r\n")
        case .fillingValue: return line("VA 0", " Z\r\n\r\n")
        case .error where isKnown && isWithheld: return Array(Self.withheld.description.utf8)
        case .error:
            return Array(
                "SERVER_ERROR \(isKnown ? "owner unreachable" : "outcome unknown")\r\n".utf8)
        }
    }

    /// Appends the reply for a command that this node refuses, and returns false if the connection
    /// must be closed instead.
    public func refuse(
        error: StaticString = Self.withheld, repeating echo: [UInt8]? = nil,
        into output: inout ByteWriter
    ) -> Bool {
        if self == .error {
            output.append(error)
        } else {
            output.append(reply(isKnown: true, repeating: echo).span.bytes)
        }
        return self != .close
    }
}

extension Command {
    /// Returns the key and opaque flags that the reply to a meta get must echo, each preceded by a
    /// space.
    ///
    /// Returns nil if the command asked for neither.
    public func echo(in line: RawSpan) -> [UInt8]? {
        guard verb == .metaGet, meta.has("k") || meta.has("O") else { return nil }
        var text = ByteWriter(capacity: 64)
        var flags = MetaFlagList(self)
        while let (letter, argument) = flags.next(in: line) {
            if letter == UInt8(ascii: "O") {
                text.append(" O")
                text.append(line.extracting(argument))
            } else if letter == UInt8(ascii: "k") {
                text.append(" k")
                text.append(line.extracting(key))
                if meta.keyIsBase64 { text.append(" b") }
            }
        }
        return Array(text.unsafeBytes)
    }
}
