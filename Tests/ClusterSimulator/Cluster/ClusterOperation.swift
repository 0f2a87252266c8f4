// What a client asks for, and what the observer knows of it.

import Coherence
import MemcacheProtocol
import Primitives
import Routing

/// One command of a client.
final class ClusterOperation {
    enum Kind: CaseIterable {
        case get, gets, metaGet, vivify
        /// As ``vivify``, but it would rather wait for another client's value than miss.
        case patientRead
        case set, add, cas, delete, increment, metaSet
        /// Brings the value that its client has the right to fetch.
        case fill
        /// Writes under a lock that its client has, or had.
        case fenced
    }

    /// Its place among all operations of the run.
    let number: Int
    /// Its client; -1 for nobody's.
    let client: Int
    let kind: Kind
    /// The key, as an index into the run's keys.
    let key: Int
    /// Its client wants no reply.
    let isQuiet: Bool
    /// The number of keys of its line behind this one.
    let keysBehind: Int
    /// The command as it is sent.
    let text: [UInt8]
    private(set) var command = Command(verb: .quit, lineCount: 0)
    /// The time that the value is to live; 0 for ever.
    let seconds: Int
    /// The right by which its client fills the key; 0 where it does not.
    let token: UInt64
    /// The token of the lock it is written under; 0 where it is none.
    let fence: UInt64
    /// The time at which its client sent it.
    let began: Int64
    /// The changes that were known to be done when it was sent.
    let floor: PromiseLedger.Floor

    /// The time at which it was last executed, if it was.
    var executedAt: Int64?
    var executions = 0
    /// The values under its key before and after that.
    var before: StoredValue?
    var after: StoredValue?
    /// True if it made ``after``.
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

    /// Returns the command as a shard takes it.
    func queued(_ key: [UInt8]) -> QueuedCommand {
        QueuedCommand(ticket: 0, bytes: text, key: key, deadline: Instant(nanoseconds: .max))
    }

    /// Returns the command as a router takes it.
    func forPeer(_ hash: KeyHash, isPart: Bool) -> PeerCommand {
        guard isRetrieval else {
            return text.withUnsafeBytes { PeerCommand(command, hash, in: $0.bytes) }
        }
        return PeerCommand(command.verb, hash, ForwardFailure(command.verb, isPart: isPart))
    }

    /// True if a copy of the item could answer it: it changes nothing.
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

/// The meaning of a reply for a client.
enum ClusterReply: Equatable {
    /// The value, and the version where it was asked for.
    case hit(String, UInt64?)
    case miss
    /// It has changed something.
    case done
    /// Its condition was not met: there is a value.
    case unmet
    /// It was not executed, and will not be.
    case refused
    /// It may have been executed.
    case unknown
    /// None of these.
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

    /// The token of a client that is told to fill a key; nil for any other reply.
    static func fillToken(_ reply: [UInt8]) -> UInt64? {
        let line = String(decoding: reply, as: UTF8.self).prefix { $0 != "\r\n" }
        guard line.hasPrefix("VA 0 "), line.hasSuffix(" W") else { return nil }
        return line.split(separator: " ").first { $0.first == "c" }
            .flatMap { UInt64($0.dropFirst()) }
    }

    /// The value and the version that a retrieval found; version 0 where it does not tell.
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
