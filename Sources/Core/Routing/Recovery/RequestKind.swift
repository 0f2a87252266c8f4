// Sorts commands by what their clients need if no owner answers.
internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// The kinds of request that ``Recovery`` tells apart.
enum RequestKind: CaseIterable, Sendable {
    /// A plain read, or one of Kiln's extensions: a fenced write, or `mg` with `N`, `R` or `E`.
    case read
    /// `gat` or `gats`.
    case touchingRead
    case set
    /// An `add` that directly follows its connection's read of the key.
    case fill
    case delete
    /// A write that must end the old value, but has no true reply without an owner.
    ///
    /// These are `md I`, a `touch` that ends its item, the deletion for an oversize value, and a
    /// ``replacement`` with `noreply`, whose client would never learn that it has failed.
    case invalidation
    /// `replace`, `append`, `prepend`, or a write with a CAS unique.
    case replacement
    /// `add` or `touch`, whose replies tell whether the item exists.
    case check
    /// `incr` or `decr`.
    case counter
    case backedUpRead
    /// Any write of a backed-up key but a deletion.
    case backedUpWrite

    /// Returns the kind of a command on a key without a backup.
    init(_ command: Command, isFill: Bool = false) {
        let meta = command.meta
        let isPlainMode = meta.mode == 0 || meta.mode == UInt8(ascii: "S")
        self =
            switch command.verb {
            case .metaSet where meta.has("G"): .read
            case _ where command.isAdd: isFill ? .fill : .check
            case .set: .set
            case .metaSet: isPlainMode && !meta.has("C") ? .set : .replacement
            case .replace, .append, .prepend, .cas: command.noreply ? .invalidation : .replacement
            case .delete: .delete
            case .metaDelete where command.deletesAtOnce: .delete
            case .metaDelete: meta.has("C") ? .replacement : .invalidation
            case .incr, .decr, .metaArithmetic: .counter
            case .touch: command.exptime < 0 ? .invalidation : .check
            case .gat, .gats: command.exptime < 0 ? .invalidation : .touchingRead
            case .metaGet where meta.has("T") && !meta.has("N") && !meta.has("R") && !meta.has("E"):
                meta.exptime < 0 ? .invalidation : meta.has("v") ? .touchingRead : .check
            default: .read
            }
    }
}

/// The purpose of a write, as far as that matters if no owner answers it.
struct WriteIntent: Equatable, Sendable {
    let kind: RequestKind
    /// The decoded key.
    let key: [UInt8]
    /// The CAS unique of the only item that the write could change, if it names one.
    let cas: UInt64?
    /// True for a classic command with `noreply`.
    let hasNoReply: Bool
    let answer: SoftAnswer

    /// Reads a request's command line; nil for a read and for a ``RequestKind/backedUpWrite``.
    init?(_ request: PendingRequest, _ text: [UInt8], _ parser: RequestParser) {
        guard request.failure.isOfWrite, !request.isRepeat, !text.isEmpty else { return nil }
        let line = text.withUnsafeBytes { Array($0.firstLine) }
        var command = Command(verb: .version, lineCount: 0)
        guard parser.parse(line.span.bytes, from: 0, into: &command) == .complete,
            let key = parser.key(of: line)
        else { return nil }
        let isOversize = request.failure == .silent
        kind = isOversize ? .invalidation : RequestKind(command, isFill: request.isFill)
        guard request.isBackedUp ? kind == .delete || isOversize : kind != .read else { return nil }
        self.key = key
        // With `I`, a value is stored even if its CAS is outdated.
        let compared =
            command.verb == .metaSet && command.meta.has("I") ? 0 : command.meta.compareCAS
        cas = command.verb == .cas ? command.number : compared == 0 ? nil : compared
        hasNoReply =
            command.noreply
            && ![.metaGet, .metaSet, .metaDelete, .metaArithmetic].contains(command.verb)
        answer = SoftAnswer(to: command, line, as: kind)
    }
}

extension ForwardFailure {
    /// True for the failures of commands that need an owner's answer.
    var isOfWrite: Bool { self == .error || self == .close || self == .silent }
}

extension UnsafeRawBufferPointer {
    /// The bytes up to and including the first line feed, or all bytes if there is none.
    var firstLine: UnsafeRawBufferPointer {
        let end = firstIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? count
        return UnsafeRawBufferPointer(rebasing: self[..<end])
    }
}
