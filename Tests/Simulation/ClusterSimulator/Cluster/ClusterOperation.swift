// A client's operations, with the observer's metadata.

import MemcacheProtocol
import Primitives

/// One command of a client.
final class ClusterOperation {
    enum Kind: CaseIterable {
        case get, gets, metaGet, vivify
        /// Like ``vivify``, but waits for another client's fill instead of missing.
        case patientRead
        case set, add, append, cas, delete, increment, metaSet, metaDelete, touch, gat
        /// A `gat` with a time in the past, which ends the item.
        case expire
        /// A `set` whose value is too large, which deletes the old one.
        case oversize
        /// A flush of everything or of a prefix.
        case flush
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
    /// True if the command has `noreply` or `q`, or is a quiet binary request.
    let isQuiet: Bool
    /// The number of keys after this one in the same command line.
    let keysBehind: Int
    /// The command in the text protocol, for the journal.
    private let text: String
    /// The command as the client sends it, and as its node forwards it.
    let sent, forwarded: WireCommand
    /// For the first key of a multi-key `gat`, the whole command line.
    var wholeLine: WireCommand?
    /// The prefix of a flush; empty for `flush_all`.
    var prefix: [UInt8] = []
    /// True if the value is sent some time after the command line.
    ///
    /// A connection then reads the operation twice, and sets `isLineRead` the first time.
    var isUpload = false
    var isLineRead = false
    /// The unfinished flushes of its key that the node had read before it; nil until it is read.
    var earlierFlushes: [ClientFlush]?
    /// The value's time to live in seconds; 0 means no expiry.
    let seconds: Int
    /// The fill lease token; 0 if the operation is not a fill.
    let token: UInt64
    /// The fencing token; 0 if the write is not fenced.
    let fence: UInt64
    /// The time at which the client sent the operation.
    let began: Int64
    /// The changes that must have taken effect before the operation.
    var floor: PromiseLedger.Floor

    /// The time of the last execution, if any.
    var executedAt: Int64?
    var executions = 0
    /// The key's values before and after the last execution.
    var before: StoredValue?
    var after: StoredValue?
    /// True if this operation wrote ``after``.
    var hasWritten = false
    var isAnswered = false
    /// True if the client got a soft answer although no node had executed the operation.
    var isAnsweredSoftly = false
    /// True for an `add` whose connection has read its key since its last forwarded write.
    var mayBeFill = false
    /// True if its node's clock has leapt while the write was pending.
    var isMistimed = false
    /// The write's state when its client gave up; nil if the client has not.
    var abandonment: Abandonment?
    /// The machine that sends this delete because it owes it; nil for a client's command.
    var debtor: Int?
    var isOwed: Bool { debtor != nil }
    /// True for the read of a shared fetch, which no client has sent.
    var isShared: Bool { caller == .severalClients }
    /// True if a copy answered the read while copies of discarded items were being recalled.
    var mayReadRecalledCopy = false
    /// The bound of the address at which the command was read; 0 if it had none.
    var addressBound: UInt64 = 0
    /// True if the key was backed up when its node read the command.
    var isBackedUp = false
    /// True for one key of several, and true if a flush was in flight when the command was read.
    var (isPart, isBehindFlush) = (false, false)
    /// The backup that must confirm the write.
    var backup: BackupOfWrite?
    /// The values that earlier executions of a repeated read, or shared fetches, have found.
    var earlierValues: [StoredValue] = []
    /// True if the owner was lost with this write, and its backup node went on without it.
    var isLost = false
    /// True if the client was told that the write succeeded.
    var isAcknowledged = false
    /// The connection and process that have sent the command, once their node has read it.
    var caller = Caller.nobody
    /// The node's clock at the end of the first turn in which the read waited for a fill.
    var waitsSince: Instant?

    init(
        number: Int, client: Int = -1, kind: Kind, key: Int, isQuiet: Bool, keysBehind: Int = 0,
        text: String, binary: [UInt8]? = nil,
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
        self.text = text
        self.began = began
        self.floor = floor
        let parser = RequestParser(limits: WireCommand.limits)
        sent =
            binary.map { WireCommand(binary: $0) }
            ?? WireCommand(text: Array(text.utf8), parser: client < 0 ? parser.forNodes : parser)
        forwarded = sent.forwarded(Array("key-\(key)".utf8))
    }

    /// True if the operation is read-only, so a copy could answer it.
    var isPlainRead: Bool {
        switch kind {
        case .get, .gets, .metaGet: true
        default: false
        }
    }

    /// True if the operation replaces or deletes the key's value, whatever that is.
    var isUnconditional: Bool { kind == .set || kind == .metaSet || deletes }

    /// True if the key has no value after the operation.
    var deletes: Bool { [.delete, .metaDelete, .oversize, .expire].contains(kind) }

    /// True if the client sends it as one key of a text retrieval.
    var isRetrieval: Bool { sent.isRetrieval }
    var isBinary: Bool { sent.head != nil }

    /// The command on one line, for the journal.
    var brief: String {
        let marks = (isBinary ? " (binary)" : "") + (isUpload ? " (upload)" : "")
        return "#\(number) \(text.split(separator: "\r\n").joined(separator: " | "))\(marks)"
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
    /// The value was rejected for its size.
    case tooLarge
    /// The command may or may not have been executed.
    case unknown
    /// An unrecognized reply.
    case nonsense(String)

    init(_ reply: [UInt8], to operation: ClusterOperation) {
        guard !reply.isEmpty else {
            let silence: ClusterReply =
                operation.kind == .oversize ? .tooLarge : operation.isPlainRead ? .miss : .done
            self = operation.isQuiet ? silence : .nonsense("")
            return
        }
        self =
            operation.isBinary
            ? Self(binary: reply, to: operation) : Self(text: reply, to: operation)
    }

    private init(binary reply: [UInt8], to operation: ClusterOperation) {
        let header = BinaryHeader(beginning: reply)
        let start = BinaryHeader.byteCount + Int(header.extrasCount) + Int(header.keyCount)
        let body = String(decoding: reply[start...], as: UTF8.self)
        let returnsValue = operation.isPlainRead || [.gat, .expire].contains(operation.kind)
        self =
            switch BinaryStatus(rawValue: header.status) {
            case _ where header.code != operation.sent.head?.code: .nonsense("\(header)")
            case .success: returnsValue ? .hit(body, header.cas) : .done
            case .notFound: .miss
            case .exists, .notStored: .unmet
            case .tooLarge: .tooLarge
            case .busy, .temporaryFailure: body.contains("outcome unknown") ? .unknown : .refused
            default: .nonsense(body)
            }
    }

    private init(text reply: [UInt8], to operation: ClusterOperation) {
        let text = String(decoding: reply, as: UTF8.self)
        if let hit = Self.hit(reply) {
            self = .hit(hit.value, hit.version == 0 ? nil : hit.version)
            return
        }
        switch text.prefix(while: { $0 != "\r\n" && $0 != " " }) {
        case "STORED", "HD", "DELETED", "TOUCHED", "OK": self = .done
        case "NOT_STORED", "EXISTS", "NS", "EX": self = .unmet
        case "END", "EN", "NOT_FOUND", "NF": self = .miss
        case "VA": self = .miss  // Only a stub is empty.
        case "SERVER_ERROR" where text.contains("too large"): self = .tooLarge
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

extension BinaryHeader {
    /// Reads the header with which `bytes` begin.
    init(beginning bytes: [UInt8]) {
        precondition(bytes.count >= Self.byteCount, "a header is incomplete")
        self = bytes.withUnsafeBytes { BinaryHeader(at: $0.baseAddress.unsafelyUnwrapped) }
    }
}
