// A client's operations, with the observer's metadata.

import MemcacheProtocol
import Primitives
import Routing

/// One command of a client.
final class ClusterOperation {
    enum Kind: CaseIterable {
        case get, gets, metaGet, vivify
        /// Like ``vivify``, but waits for another client's fill instead of missing.
        case patientRead
        case set, add, cas, delete, increment, metaSet
        /// Stores a value under the client's fill lease.
        case fill
        /// Writes under a lock that the client holds or once held.
        case fenced
    }

    /// The operation's sequence number in the run.
    let number: Int
    /// The client's index; -1 if no client issued the operation.
    let client: Int
    let kind: Kind
    /// The key, as an index into the run's keys.
    let key: Int
    /// True if the command has `noreply`.
    let isQuiet: Bool
    /// The number of keys after this one in the same command line.
    let keysBehind: Int
    /// The command as it is sent.
    let text: [UInt8]
    private(set) var command = Command(verb: .quit, lineCount: 0)
    /// The value's time to live in seconds; 0 means no expiry.
    let seconds: Int
    /// The fill lease token; 0 if the operation is not a fill.
    let token: UInt64
    /// The fencing token; 0 if the write is not fenced.
    let fence: UInt64
    /// The time at which the client sent the operation.
    let began: Int64
    /// The changes known to be complete when the operation was sent.
    let floor: PromiseLedger.Floor

    /// The time of the last execution, if any.
    var executedAt: Int64?
    var executions = 0
    /// The key's values before and after the last execution.
    var before: StoredValue?
    var after: StoredValue?
    /// True if this operation wrote ``after``.
    var hasWritten = false
    var isAnswered = false

    init(
        number: Int, client: Int = -1, kind: Kind, key: Int, isQuiet: Bool, keysBehind: Int = 0,
        text: String,
        seconds: Int = 0, token: UInt64 = 0, fence: UInt64 = 0, began: Int64,
        floor: PromiseLedger.Floor
    ) {
        self.seconds = seconds
        self.token = token
        self.fence = fence
        self.number = number
        self.client = client
        self.kind = kind
        self.key = key
        self.isQuiet = isQuiet
        self.keysBehind = keysBehind
        self.text = Array(text.utf8)
        self.began = began
        self.floor = floor
        let bytes = self.text
        let status = RequestParser().parse(bytes.span.bytes, from: 0, into: &command)
        precondition(status == .complete, "a client says \(text)")
    }

    /// Calls `body` with the command in the form that a router executes.
    func withCommand<Result>(
        _ key: [UInt8], isPart: Bool = false, _ body: (KeyedCommand) -> Result
    ) -> Result {
        withUnsafePointer(to: command) { command in
            text.withUnsafeBytes { input in
                key.withUnsafeBytes { key in
                    let form: KeyedCommand.Form =
                        isRetrieval
                        ? .retrieval(command.pointee.verb, exptime: 0, isPart: isPart)
                        : .text(ReceivedCommand(command, in: input, at: 0))
                    return body(KeyedCommand(form, key: key, hash: KeyHash(of: key.bytes)))
                }
            }
        }
    }

    /// Returns the command in the form that a router forwards.
    func forPeer(_ hash: KeyHash, isPart: Bool) -> PeerCommand {
        guard isRetrieval else {
            return text.withUnsafeBytes { PeerCommand(command, hash, in: $0.bytes) }
        }
        return PeerCommand(command.verb, hash, ForwardFailure(command.verb, isPart: isPart))
    }

    /// True if the operation is read-only, so a copy could answer it.
    var isPlainRead: Bool {
        switch kind {
        case .get, .gets, .metaGet: true
        default: false
        }
    }

    /// True if it is one key of a classic retrieval.
    var isRetrieval: Bool { kind == .get || kind == .gets }

    /// The command on one line, for the journal.
    var brief: String {
        let line = String(decoding: text, as: UTF8.self).split(separator: "\r\n")
        return "#\(number) \(line.joined(separator: " | "))"
    }
}

/// A reply, as interpreted by the client.
enum ClusterReply: Equatable {
    /// A hit, with the version if it was requested.
    case hit(String, UInt64?)
    case miss
    /// The change was applied.
    case done
    /// The command's condition failed against an existing value.
    case unmet
    /// The command was not executed and never will be.
    case refused
    /// The command may or may not have been executed.
    case unknown
    /// An unrecognized reply.
    case nonsense(String)

    init(_ reply: [UInt8], to operation: ClusterOperation) {
        let text = String(decoding: reply, as: UTF8.self)
        if let hit = Self.hit(reply) {
            self = .hit(hit.value, hit.version == 0 ? nil : hit.version)
            return
        }
        switch text.prefix(while: { $0 != "\r\n" && $0 != " " }) {
        case "STORED", "HD", "DELETED": self = .done
        case "NOT_STORED", "EXISTS", "NS", "EX": self = .unmet
        case "END", "EN", "NOT_FOUND", "NF": self = .miss
        case "VA": self = .miss  // Only a stub is empty.
        case "" where operation.isQuiet: self = .done
        case "SERVER_ERROR":
            self = text.contains("outcome unknown") ? .unknown : .refused
        default:
            let isNumber = operation.kind == .increment && UInt64(text.dropLast(1)) != nil
            self = isNumber ? .done : .nonsense(text)
        }
    }

    /// Returns the fill lease token that a reply grants, if any.
    static func fillToken(_ reply: [UInt8]) -> UInt64? {
        let line = String(decoding: reply, as: UTF8.self).prefix { $0 != "\r\n" }
        guard line.hasPrefix("VA 0 "), line.hasSuffix(" W") else { return nil }
        return line.split(separator: " ").first { $0.first == "c" }
            .flatMap { UInt64($0.dropFirst()) }
    }

    /// Returns the value and version in a retrieval reply; the version is 0 if it is not included.
    static func hit(_ reply: [UInt8]) -> StoredValue? {
        guard reply.starts(with: "VA".utf8), let lineEnd = reply.firstIndex(of: 13) else {
            return nil
        }
        let value = reply[(lineEnd + 2)...].prefix { $0 != 13 }
        guard !value.isEmpty else { return nil }
        let words = reply[..<lineEnd].split(separator: UInt8(ascii: " "))
        let version =
            words[0].elementsEqual("VALUE".utf8)
            ? words.dropFirst(4).first
            : words.first { $0.first == UInt8(ascii: "c") }?.dropFirst()
        return StoredValue(
            value: String(decoding: value, as: UTF8.self),
            version: version.flatMap { UInt64(String(decoding: $0, as: UTF8.self)) } ?? 0)
    }
}
