// The state that an event loop keeps for each forwarded request.
public import MemcacheProtocol
public import Primitives

/// A request that has been or is about to be sent to another node.
///
/// It holds no references, because it is copied several times on its way.
struct PendingRequest: Sendable {
    /// The connection that gets the reply.
    let connection: ConnectionNumber
    /// The reply's slot in the connection's queue, or the first slot for a batch of reads.
    var slot: Int
    /// The hash of the key, if the request has only one.
    var hash: KeyHash
    /// The time at which the request times out.
    private(set) var deadline: Instant
    /// A 64-bit Bloom filter of the request's keys, with one bit per key.
    var keyBits: UInt64
    /// The number of reads batched into this request; their reply slots are consecutive.
    var readCount: Int32 = 1
    /// The number of keys in a multi-key retrieval.
    let keyCount: Int32
    /// The request's index within a retrieval split across nodes, or ``noPart`` if no merge is
    /// needed.
    let part: Int32
    /// The time by which the deadline was postponed, because the request waited for an owner.
    private var postponedMilliseconds: UInt16 = 0
    /// The request's entry in its link's ``SentLines``, or ``noLine`` or another mark.
    var line = Self.noLine
    /// The number of retries so far, up to 255.
    var attempts: UInt8 = 0
    /// The command type, used to label the request's latency metric.
    let verb: Verb
    let failure: ForwardFailure
    /// True if the request is one owner's share of a multi-key read, so its reply's `END` is
    /// dropped.
    let isPart: Bool
    /// True if the request only reads and its client has no pending write to the same keys.
    var isUnordered: Bool
    /// True if the request goes to a holder instead of the owner.
    let isToHolder: Bool
    private let fillRole: FillRole
    private(set) var caller: Caller

    /// True if the request is for one key, which the cluster backs up.
    var isBackedUp: Bool
    var fallback = Fallback.none

    /// The way in which a request on a backed-up key is sent after its owner has failed.
    enum Fallback {
        case none
        /// The read goes to the key's backup node.
        case backupNode
        /// The write is sent again, although an earlier attempt may have been executed.
        case repetition
    }

    /// A request's part in filling a key that is missing.
    private enum FillRole {
        case none, mayWinLease, waitsForLease, stores
    }

    /// True if the request may win a fill lease.
    var mayFill: Bool { fillRole == .mayWinLease || fillRole == .waitsForLease }
    /// True for a read that waits if another client holds the fill lease.
    var waitsForFill: Bool { fillRole == .waitsForLease }
    /// True for a ``RequestKind/fill``.
    var isFill: Bool { fillRole == .stores }
    var isToBackup: Bool { fallback == .backupNode }
    var isRepeat: Bool { fallback == .repetition }

    /// The value of ``part`` for a request whose reply is not merged.
    static let noPart: Int32 = -1
    /// The value of ``line`` if no command line is kept.
    static let noLine: Int16 = -1
    /// The value of ``line`` for a delete that has no client.
    static let owedDelete: Int16 = -2
    /// The value of ``line`` for the read of a ``SharedFetch``, whose number is in ``slot``.
    static let sharedFetch: Int16 = -3

    init(
        _ command: borrowing PeerCommand, of connection: ConnectionNumber, slot: Int,
        isPart: Bool = false, isUnordered: Bool, keyCount: Int = 1, part: Int32 = Self.noPart,
        at now: Instant
    ) {
        self.connection = connection
        self.slot = slot
        hash = command.hash
        deadline = now + Timing.request
        keyBits = 1 &<< command.hash.value
        self.keyCount = Int32(keyCount)
        self.part = part
        verb = command.verb
        failure = command.failure
        self.isPart = isPart
        self.isUnordered = isUnordered
        isToHolder = command.isToHolder
        fillRole =
            if command.mayFill {
                command.waitsForFill ? .waitsForLease : .mayWinLease
            } else {
                command.isFill ? .stores : .none
            }
        isBackedUp = command.isBackedUp
        caller = command.caller
    }

    /// The time at which the client's command started.
    var beganAt: Instant { attemptStart - .milliseconds(Int64(postponedMilliseconds)) }
    /// The time from which the request's current timeout counts.
    var attemptStart: Instant { deadline - Timing.request }

    /// Gives a request that has waited for an owner a full timeout from `now`.
    mutating func postponeDeadline(from now: Instant) {
        let began = beganAt
        postponedMilliseconds = UInt16(clamping: (now - began).wholeMilliseconds)
        deadline = began + .milliseconds(Int64(postponedMilliseconds)) + Timing.request
    }

    /// Turns a read that has waited for a fill into a new request.
    mutating func askAgain(at now: Instant) {
        (deadline, postponedMilliseconds, line) = (now + Timing.request, 0, Self.noLine)
        caller.isRepeat = caller.takesPart
    }

    /// The number of values that the reply may contain.
    var readKeys: Int { verb.mayReturnValue ? Int(max(readCount, keyCount)) : 0 }

    /// True if the reply contains the key's value, or says that the command has worked on it.
    var usesValue: Bool {
        switch verb {
        case .gat, .gats, .metaGet, .metaArithmetic: true
        case .incr, .decr, .append, .prepend, .cas: failure != .close
        default: !failure.isOfChange
        }
    }

    /// Adds a read to this batch.
    mutating func addRead(of hash: KeyHash) {
        readCount &+= 1
        keyBits |= 1 &<< hash.value
    }

    /// Returns one read from this batch as a separate request.
    func single(_ number: Int, _ hash: KeyHash) -> PendingRequest {
        var single = self
        single.readCount = 1
        single.slot += number
        single.hash = hash
        single.keyBits = 1 &<< hash.value
        return single
    }

    // MARK: Ordering within a connection

    /// Returns true if the two requests may share a key; false positives are possible.
    func mayShareKey(with other: PendingRequest) -> Bool {
        if isBackedUp || other.isBackedUp {
            return isBackedUp == other.isBackedUp && hash == other.hash
        }
        if max(readCount, keyCount, other.readCount, other.keyCount) == 1 {
            return hash == other.hash
        }
        return keyBits & other.keyBits != 0
    }

    /// Returns true if `other` is on the same connection and may share a key with this request.
    func mayConflict(_ other: PendingRequest) -> Bool {
        connection == other.connection && mayShareKey(with: other)
    }

    /// Returns true if this request came after `other` on the same connection and may share a key.
    func follows(_ other: PendingRequest) -> Bool { slot > other.slot && mayConflict(other) }

    // MARK: Retry timing

    /// The shortest and longest delay before retrying a request whose key is changing owners.
    ///
    /// The range is wide because a hand-off takes milliseconds but other changes take longer.
    private static let retryDelays = Interval.milliseconds(3)...Interval.milliseconds(50)
    /// The retry delay is the time already waited divided by this, so that it adds little latency.
    private static let retryDelayDivisor: Int64 = 4

    /// The latest time at which the request may be sent without a new timeout.
    var lastSending: Instant { attemptStart + Timing.readWait }

    /// Returns the time of the next retry, for a key that its new owner may not be serving yet.
    func nextSending(at now: Instant) -> Instant {
        let delay = (now - beganAt) / Self.retryDelayDivisor
        return now + max(Self.retryDelays.lowerBound, min(delay, Self.retryDelays.upperBound))
    }
}

/// A client's command to be forwarded to another node.
public struct PeerCommand: Sendable {
    /// The command type, used to label the latency metric.
    public let verb: Verb
    /// The hash of the key, or of the last key if there are several.
    public let hash: KeyHash
    /// The way a failure is reported to the client.
    public let failure: ForwardFailure
    /// True if the command goes to a holder instead of the owner.
    public var isToHolder = false
    /// True if the command may win a fill lease.
    public var mayFill: Bool
    /// True if the command waits when another client holds the fill lease.
    var waitsForFill = false
    /// True for a ``RequestKind/fill``.
    var isFill = false
    /// True if the cluster backs up the key.
    var isBackedUp = false
    /// The client that has sent the command.
    var caller = Caller.nobody
    /// The flags that any reply to a meta get must echo.
    public var echo: [UInt8]?

    /// Creates a command.
    public init(_ verb: Verb, _ hash: KeyHash, _ failure: ForwardFailure) {
        self.verb = verb
        self.hash = hash
        self.failure = failure
        mayFill = verb == .metaGet
    }

    /// Creates a command from a parsed single-key command whose ranges refer to `line`.
    public init(_ command: borrowing Command, _ hash: KeyHash, in line: RawSpan) {
        self.init(command.verb, hash, ForwardFailure(command))
        echo = command.echo(in: line)
    }
}

extension Verb {
    /// True if the reply may contain a value, and so can be arbitrarily large.
    public var mayReturnValue: Bool {
        switch self {
        case .get, .gets, .gat, .gats, .touch, .metaGet: true
        default: false
        }
    }
}
