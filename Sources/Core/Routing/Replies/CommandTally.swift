// A near node's shards see only the reads that its copies answer. It counts its clients' other
// commands by the replies that it passes on, so that `stats` describes its machine.
internal import DataPlane
internal import MemcacheProtocol

/// The result of a command on one key, as memcached's statistics distinguish them.
public enum CommandOutcome: Int, CaseIterable, Sendable {
    case getHit, getMiss
    /// A storage command with any result but the next two.
    case set
    case tooLarge, noMemory
    /// The results of a compare-and-swap, which also counts as a ``set``.
    case casHit, casMiss, casBadValue
    case touchHit, touchMiss
    /// A touch that has failed, or that asked for no reply.
    case touchUnknown
    case deleteHit, deleteMiss, incrementHit, incrementMiss, decrementHit, decrementMiss
}

/// The outcomes that an event loop has counted and not yet published.
struct CommandTally {
    /// True on a near node.
    var isEnabled = false
    private var counts = InlineArray<17, Int>(repeating: 0)
    /// One bit for each outcome with a count.
    private var outcomes: UInt32 = 0

    @inline(__always)
    mutating func add(_ outcome: CommandOutcome, _ count: Int = 1) {
        guard isEnabled, count > 0 else { return }
        counts[outcome.rawValue] &+= count
        outcomes |= 1 &<< UInt32(truncatingIfNeeded: outcome.rawValue)
    }

    /// Removes and returns one outcome's count, or returns nil if there is none.
    @inline(__always)
    mutating func take() -> (outcome: CommandOutcome, count: Int)? {
        guard outcomes != 0, let outcome = CommandOutcome(rawValue: outcomes.trailingZeroBitCount)
        else { return nil }
        outcomes &= outcomes &- 1
        return (outcome, exchange(&counts[outcome.rawValue], with: 0))
    }

    /// Counts a forwarded request by its reply, which is empty if the request has failed.
    @inline(__always)
    mutating func count(_ request: borrowing PendingRequest, _ reply: PeerReply = .empty) {
        guard isEnabled, request.failure != .silent else { return }
        count(request.verb, keys: request.readKeys, reply)
    }

    /// Counts a command by its reply, in the text or the meta protocol.
    mutating func count(_ verb: Verb, keys: Int = 1, _ reply: PeerReply = .empty) {
        let first = reply.bytes.first ?? 0
        // These begin `VALUE` or `VA`, and `HD`; then `NOT_FOUND` or `NF`, and `EN` or `EX`.
        let isFound = first == UInt8(ascii: "V") || first == UInt8(ascii: "H")
        let isMissing = first == UInt8(ascii: "N") || first == UInt8(ascii: "E")
        switch verb {
        case .get, .gets, .gat, .gats:
            let hits = keys > 1 ? min(keys, reply.valueCount) : isFound ? 1 : 0
            let isTouch = verb == .gat || verb == .gats
            add(isTouch ? .touchHit : .getHit, hits)
            add(isTouch ? .touchMiss : .getMiss, keys &- hits)
        case .metaGet: add(isFound && !reply.isPlaceholder ? .getHit : .getMiss)
        case .set, .add, .replace, .append, .prepend, .cas, .metaSet: countStorage(verb, reply)
        case .touch:
            let isHit = isFound || first == UInt8(ascii: "T")
            add(isHit ? .touchHit : isMissing ? .touchMiss : .touchUnknown)
        case .delete, .metaDelete:
            if isFound || first == UInt8(ascii: "D") { add(.deleteHit) }
            if isMissing { add(.deleteMiss) }
        case .incr, .decr, .metaArithmetic:
            if isFound || first &- UInt8(ascii: "0") < 10 {
                add(verb == .decr ? .decrementHit : .incrementHit)
            }
            if first == UInt8(ascii: "N") { add(verb == .decr ? .decrementMiss : .incrementMiss) }
        default: break
        }
    }

    private mutating func countStorage(_ verb: Verb, _ reply: PeerReply) {
        if reply.starts(with: "SE") {
            if reply.starts(with: "SERVER_ERROR object too large") { return add(.tooLarge) }
            if reply.starts(with: "SERVER_ERROR out of memory") { return add(.noMemory) }
        }
        add(.set)
        if reply.starts(with: "ST") {
            if verb == .cas { add(.casHit) }
        } else if reply.starts(with: "EX") {
            add(.casBadValue)
        } else if reply.starts(with: "NF") || reply.starts(with: "NOT_FOUND") {
            add(.casMiss)
        }
    }
}

extension PeerReply {
    /// The reply of a command that got none.
    static var empty: PeerReply { PeerReply(UnsafeRawBufferPointer(start: nil, count: 0)) }

    @inline(__always)
    fileprivate func starts(with text: StaticString) -> Bool {
        bytes.starts(
            with: UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }

    /// True if a meta get has found only the empty item that stands for a fill lease.
    fileprivate var isPlaceholder: Bool { starts(with: "VA 0 ") && fill != .none }
}

extension ClusterRouter {
    /// Makes the router count the commands that it forwards or refuses.
    public mutating func countCommands() { responder.tally.isEnabled = true }

    /// Removes and returns one outcome's count, or returns nil if there is none.
    public mutating func takeCommandCount() -> (outcome: CommandOutcome, count: Int)? {
        responder.tally.take()
    }
}
