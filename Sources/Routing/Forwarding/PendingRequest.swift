// What a loop remembers of a request while another node has it.
public import MemcacheProtocol
public import Primitives

/// A request that another node has, or is to have.
struct PendingRequest: Sendable {
    /// The time for which an answer is waited for.
    static let timeoutNanoseconds: Int64 = 1_000_000_000
    /// So much earlier the other node has to have begun: it reads its clock once a turn, and what
    /// its turn takes from then on must be over when the request is given up.
    static let turnNanoseconds: Int64 = 100_000_000

    /// The connection whose reply it is.
    let connection: ConnectionNumber
    /// The number of its reply among those of the connection; the first one, if it is several
    /// reads.
    var slot: Int
    /// The hash of its key, if it has but one.
    var hash: KeyHash
    /// The time at which it is given up.
    let deadline: Instant
    /// A bit for each of its keys, by its hash.
    var keyBits: UInt64
    /// The parts of a meta get that its reply repeats, whatever becomes of it.
    let echo: [UInt8]?
    /// The number of reads that it is, each with a reply of its own, one behind the other.
    var readCount: Int32 = 1
    /// The number of keys that it asks for in one line.
    let keyCount: Int32
    /// The part of a merged line that it asks for; ``noPart`` for any other request.
    let part: Int32
    /// The number of times it was sent again.
    var attempts: Int32 = 0
    /// The command, as latencies are counted.
    let verb: Verb
    let failure: ForwardFailure
    /// True if it is a part of a line: `END` is taken off the reply.
    let isPart: Bool
    /// True if it only reads, and its client waits for no change of its keys.
    var isUnordered: Bool
    /// True if a node with a copy is asked instead of the owner.
    let isToHolder: Bool
    /// True if its client may get the right to fill the key.
    let mayFill: Bool
    /// True for a read that would rather wait than be told that another client has that right.
    let waitsForFill: Bool

    /// Stands in ``part`` where replies need not be merged.
    static let noPart: Int32 = -1

    init(
        _ command: borrowing PeerCommand, of connection: ConnectionNumber, slot: Int,
        isPart: Bool = false, isUnordered: Bool, keyCount: Int = 1, part: Int32 = Self.noPart,
        at now: Instant
    ) {
        self.connection = connection
        self.slot = slot
        hash = command.hash
        deadline = Instant(nanoseconds: now.nanoseconds + Self.timeoutNanoseconds)
        keyBits = 1 &<< command.hash.value
        echo = command.echo
        self.keyCount = Int32(keyCount)
        self.part = part
        verb = command.verb
        failure = command.failure
        self.isPart = isPart
        self.isUnordered = isUnordered
        isToHolder = command.isToHolder
        mayFill = command.mayFill
        waitsForFill = command.waitsForFill
    }

    /// The time at which its client's command was taken up.
    var beganAt: Instant {
        Instant(nanoseconds: deadline.nanoseconds - Self.timeoutNanoseconds)
    }

    /// Returns the one of its reads with that number, as a request of its own.
    func single(_ number: Int, _ hash: KeyHash) -> PendingRequest {
        var single = self
        single.readCount = 1
        single.slot += number
        single.hash = hash
        single.keyBits = 1 &<< hash.value
        return single
    }

    // MARK: Others of its connection

    /// Returns true if `other` may have a key of this one; now and then it says so of others.
    func mayShareKey(with other: PendingRequest) -> Bool {
        // A part of a line may have many keys.
        if isPart || other.isPart { return true }
        if readCount == 1 && other.readCount == 1 { return hash == other.hash }
        return keyBits & other.keyBits != 0
    }

    /// Returns true if `other` is of the same connection and may be on the same key.
    func isBeside(_ other: PendingRequest) -> Bool {
        connection == other.connection && mayShareKey(with: other)
    }

    /// Returns true if it came after `other` on the same connection, and may be on the same key.
    func follows(_ other: PendingRequest) -> Bool { slot > other.slot && isBeside(other) }

    // MARK: Times of further attempts

    /// The time that an unsettled change is given before a request is sent again, at least and
    /// at most: a hand-off takes a few milliseconds, other changes more.
    private static let patienceNanoseconds: ClosedRange<Int64> = 3_000_000...50_000_000
    /// The part of the time it has waited for which it waits again: so much longer than the change
    /// takes, and no more, its client waits.
    private static let patienceDivisor: Int64 = 4
    /// The part of its time that has to be left: a slow answer is no dead link.
    private static let marginNanoseconds: Int64 = 400_000_000

    /// After this moment it is not sent any more.
    var lastSending: Instant {
        Instant(nanoseconds: deadline.nanoseconds - Self.marginNanoseconds)
    }

    /// Returns the time at which it is sent again to an owner that may not serve it yet.
    func nextSending(at now: Instant) -> Instant {
        let waited = now.nanoseconds - beganAt.nanoseconds
        let (least, most) = (
            Self.patienceNanoseconds.lowerBound, Self.patienceNanoseconds.upperBound
        )
        let patience = max(least, min(waited / Self.patienceDivisor, most))
        return Instant(nanoseconds: now.nanoseconds + patience)
    }
}

/// A command for another node, as its client asked for it.
public struct PeerCommand: Sendable {
    /// The command, as latencies are counted.
    public let verb: Verb
    /// The hash of its key; of the last one, if it has several.
    public let hash: KeyHash
    /// The answer to its client if it fails.
    public let failure: ForwardFailure
    /// True if the node that is asked holds a copy, and is not the owner.
    public var isToHolder = false
    /// True if its client may get the right to fill the key.
    public var mayFill: Bool
    /// True if it would rather wait than be told that another client has that right.
    var waitsForFill = false
    /// The parts of a meta get that its reply repeats, whatever becomes of it.
    public var echo: [UInt8]?

    /// Creates a command.
    public init(_ verb: Verb, _ hash: KeyHash, _ failure: ForwardFailure) {
        self.verb = verb
        self.hash = hash
        self.failure = failure
        mayFill = verb == .metaGet
    }

    /// Describes a command on one key, whose ranges are offsets into `line`.
    public init(_ command: borrowing Command, _ hash: KeyHash, in line: RawSpan) {
        self.init(command.verb, hash, ForwardFailure(command))
        echo = command.echo(in: line)
    }
}

extension Verb {
    /// True if a reply may hold a value, and be of any length.
    public var mayReturnValue: Bool {
        switch self {
        case .get, .gets, .gat, .gats, .touch, .metaGet: true
        default: false
        }
    }
}
