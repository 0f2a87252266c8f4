// Every reason for which a command waits. docs/internals/waiting.md has the same list as a table.
//
// There are three ways to wait:
//
//     pause  a connection, whose next command stays unread     until `unpause`
//     park   a command, which has a slot in its reply queue    until `wake`
//     hold   the reply to a command that has run               until a time or an answer
internal import Primitives
internal import Storage

/// The event that a paused connection, a parked command or a held reply waits for.
public enum WaitReason: UInt8, CaseIterable, Sendable {
    // MARK: Pauses

    /// The connection's reply queue must drain to half of its limits.
    case replies
    /// Half of the reads that the connection may have in flight must be answered.
    case reads
    /// All earlier commands must be answered, because the next one could overtake them.
    case order
    /// The backlog of the link to the key's owner must halve.
    case link
    /// The event loop's ``ReadWindow`` must have room.
    case window
    /// This node must get its first routing table, or the newer one that a peer has.
    case table
    /// An earlier flush must complete.
    case flush
    /// A hand-off must catch up with this client's writes.
    case handOff
    /// This node was paused, cut off or restarted, and must catch up with the cluster.
    case arcs
    /// The event loop must have memory for the large value that the client is sending.
    case buffer
    /// A fetch of the key, which other reads share, must end.
    case fetch

    // MARK: Parked commands

    /// The first attempt to open the link to the key's owner must end.
    case opening
    /// The key's owner restarts in place, and its successor must serve.
    case restart
    /// The key must have an owner that serves it.
    case owner
    /// The write must be past its deadline, and its key be deleted at its next owner.
    case lateAnswer
    /// Another client must fill the key; a meta get that asks to wait pauses its connection, too.
    case fill
    /// The copies of the key must be invalidated; beyond the limit, the connection is paused too.
    case copies

    // MARK: Held replies

    /// A hand-off must catch up with the writes that a peer forwards.
    case throttle
    /// The backup node must confirm the state of the key.
    case backup
    /// The value must be read from flash.
    case flash

    /// The longest wait, or nil if what it waits for has a deadline of its own.
    var timeout: Interval? {
        switch self {
        case .replies, .reads, .order, .link, .window, .buffer, .fetch, .copies: nil
        // A table arrives within a heartbeat or two, unless this node is cut off from the leader.
        case .table: .milliseconds(300)
        // If the cluster cannot complete a flush in this time, the node resumes normal service.
        case .flush: .seconds(1)
        // This is the least; `WriteThrottle` makes it longer for large values.
        case .handOff: .milliseconds(5)
        // The command is then placed again; `ReturnWait` or `ExpectedBackups` limits the wait.
        case .arcs: .milliseconds(10)
        case .opening: Timing.linkOpening
        // `Recovery` sets another for a read that waits for an owner.
        case .restart, .owner, .lateAnswer: Timing.longWriteWait
        case .fill: .milliseconds(Int64(ClusterRouter.longestWaitMilliseconds))
        // This must stay below the sender's timeout.
        case .throttle: .milliseconds(400)
        // A silent backup node is replaced in about half this time.
        case .backup: .seconds(4)
        case .flash: FlashRead.timeout
        }
    }

    /// The number and total size of the commands that one event loop may park.
    ///
    /// A connection has at most one pause for each reason. Only requests that were in flight become
    /// held replies, so the links' limits bound those. The same holds for the writes that wait for
    /// a late answer, apart from as many deletes as may wait for an owner.
    var limit: (count: Int, bytes: Int) {
        switch self {
        case .opening, .restart: (4_096, 16 << 20)
        case .owner: (1_024, 4 << 20)
        case .fill: (16_384, 16 << 20)
        case .copies: (16_384, 64 << 20)
        // These bytes are the values of one reply.
        case .flash: (65_536, 64 << 20)
        default: (.max, .max)
        }
    }
}

/// A set of reasons to wait.
struct WaitReasons {
    private var bits: UInt32 = 0

    var isEmpty: Bool { bits == 0 }

    subscript(reason: WaitReason) -> Bool {
        get { bits & 1 &<< reason.rawValue != 0 }
        set { bits = newValue ? bits | 1 &<< reason.rawValue : bits & ~(1 &<< reason.rawValue) }
    }
}
