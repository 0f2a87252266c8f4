// What a client is told when the owner of its key can't be asked, or does not answer.
public import MemcacheProtocol
public import Primitives

/// The way in which a forwarded command fails.
///
/// A read is a miss, what may change an item is an error, and what wants no answer ends the
/// connection, as its client could not be told otherwise.
///
/// A client that would fill a missing key is told that another one does: it asks again in a moment,
/// where an error would send it, and all the others with it, to the origin.
public enum ForwardFailure: UInt8, Sendable {
    /// A part of a retrieval: its keys are missing.
    case nothing
    /// A whole retrieval without a hit.
    case end
    /// A meta get without a hit.
    case metaMiss
    /// A meta get with `N` whose client is to ask again, and the same where it wants the value.
    case filling
    case fillingValue
    /// An error line.
    case error
    /// The end of the connection.
    case close
    /// Nothing, whatever the owner answers: the client is told something else behind it.
    case silent

    /// Creates the failure of a command on one key.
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
        // Clients that say `q` look at nothing before the answer to `mn`: they must not get that.
        default: self = command.noreply ? .close : .error
        }
    }

    /// Creates the failure of a key of a retrieval, which may be one of several of its line.
    public init(_ verb: Verb, isPart: Bool) {
        let changes = verb == .gat || verb == .gats
        // Some keys may have been touched: the line as a whole has failed.
        self = changes ? (isPart ? .close : .error) : isPart ? .nothing : .end
    }

    /// True if it is that of a command that may change an item.
    public var isOfChange: Bool {
        switch self {
        case .nothing, .end, .metaMiss: false
        case .filling, .fillingValue, .error, .close, .silent: true
        }
    }

    /// The answer to a client whose key this node owns and must not serve now.
    public static let withheld: StaticString = "SERVER_ERROR no serve lease\r\n"

    /// Returns the client's reply.
    ///
    /// - Parameters:
    ///   - isKnown: True if nothing was executed.
    ///   - echo: The key or the opaque that a meta get wants back: clients find by them which
    ///     question was answered.
    /// - Returns: The reply; empty if there is none.
    func reply(isKnown: Bool, repeating echo: [UInt8]? = nil) -> [UInt8] {
        func line(_ start: String, _ end: String) -> [UInt8] {
            Array(start.utf8) + (echo ?? []) + Array(end.utf8)
        }
        switch self {
        case .nothing, .close, .silent: return []
        case .end: return Array("END\r\n".utf8)
        case .metaMiss: return line("EN", "\r\n")
        case .filling: return line("HD", " Z\r\n")
        case .fillingValue: return line("VA 0", " Z\r\n\r\n")
        case .error:
            return Array(
                "SERVER_ERROR \(isKnown ? "owner unreachable" : "outcome unknown")\r\n".utf8)
        }
    }

    /// Answers a client whose command this node does not execute; returns false if the client can
    /// be told only by the end of its connection.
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
    /// Returns the parts of a meta get that its reply repeats, with a space before each.
    ///
    /// These are its key and its opaque; nil if it wants neither.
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
