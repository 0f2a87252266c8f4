// The interface between a router and its node, which is either real or simulated.
public import Coherence
public import DataPlane
public import Placement
public import Primitives
public import Storage

/// A node's shards, with exclusive access for one event loop at a time.
public protocol ShardSet {
    /// The number of shards.
    var count: Int { get }

    /// Returns the index of the shard that stores a key.
    func shard(of hash: KeyHash) -> Int

    /// Calls `body` with exclusive access to a shard.
    func use<Result: Sendable>(_ number: Int, _ body: (inout ShardInstance) -> Result) -> Result
}

/// An event loop's access to the state and threads that it shares with the rest of its node.
///
/// The router never calls the host for plain reads and writes. The host contains no logic: it only
/// takes locks, reads the clock and delivers notifications.
public protocol RouterHost: AnyObject, ShardSet, SharedHandOffProgress {
    /// The event loop's index; the loop maintains shards `loop`, `loop + loops`, and so on.
    var loop: Int { get }
    /// The number of event loops on the node.
    var loops: Int { get }
    /// The current time, read from the clock on every access.
    var now: Instant { get }
    /// The number of keys that the loop has served so far; nil if it always counts as busy.
    var servedRequests: UInt64? { get }
    /// The same for the whole node's own clients, including reads from shared memory.
    var clientRequests: UInt64? { get }
    /// The node's current serve lease.
    var lease: ServeLease { get }
    /// The lock-free view of the node's read leases, or nil on a standalone node.
    var leaseCells: LeaseCells? { get }
    /// False if hot key copying is disabled, so the node neither holds nor provides copies.
    var copiesHotKeys: Bool { get }
    /// The node's log of values on flash, or nil if it has none.
    var flash: (any FlashDevice)? { get }
    /// The node's shared memory, or nil if it shares none.
    var near: (any NearHost)? { get }

    /// True if the node is a near node, which is not a member of its cluster.
    var isGuest: Bool { get }
    /// True if the node's ``OutageLedger`` lists any owed delete; reading this takes no lock.
    var owesDeletes: Bool { get }
    /// The clock by which the node's next process can tell the age of an owed delete.
    var machineClock: MachineClock { get }

    /// Calls `body` with the node's owed deletes and counts of soft answers.
    func useOutageLedger<Result: Sendable>(_ body: (inout OutageLedger) -> Result) -> Result

    /// Returns a number for the account of the client with this identifier, or 0 if it has none.
    func account(of client: UInt) -> UInt64

    /// Returns true if a prefix rule forbids copies of the key.
    func forbidsCopies(of key: UnsafeRawBufferPointer) -> Bool

    /// Calls `body` with the sessions of the nodes that hold copies of this node's keys.
    func useSessions<Result: Sendable>(_ body: (inout ReadSessions) -> Result) -> Result

    /// Calls `body` to update the read leases, then makes `owner`'s lease visible to all readers.
    func useLeases<Result: Sendable>(
        of owner: NodeID, _ body: (inout ReadLeaseTable) -> Result
    ) -> Result

    /// Executes a deferred command, as `ShardInstance.run` does.
    func run(
        _ command: QueuedCommand, in shard: inout ShardInstance, at now: Moment,
        reply: inout ReplyBuffer
    ) -> (result: CommandResult, isRetrieval: Bool)

    /// Handles another node's message about hot keys or load, and returns the reply, if any.
    func handle(_ message: CoherenceMessage) -> CoherenceMessage.Body?

    /// Delivers a notification synchronously.
    func notify(_ news: RouterEvent)
}

/// A notification from a router to the rest of its node.
public enum RouterEvent: Sendable {
    /// A message to deliver to another event loop.
    case mail(RouterMail, loop: Int)
    /// A hand-off needs the node to act, for example by reporting to the control plane.
    case handOff(LoopHandOffs.Effect)
    /// The control plane must learn the state of this node's backup.
    case backup(BackupReport)
    /// All shards have completed the restamping of this epoch, which a crossing waits for.
    case itemsRestamped(epoch: UInt64)
    /// This many bytes of hand-off data were sent.
    case sentHandOffBytes(Int)
    /// The copy of a key was invalidated, and the acknowledgement is about to be sent to its owner.
    case copyEnded(KeyHash)
    /// All copies of this node's keys on other nodes have been invalidated or have expired.
    case copiesRecalled
    /// Other nodes may hold copies of items that new flushes have invalidated.
    case flushedCopies
    /// The event loop has ended a stage of its node's restart in place.
    case restartStageEnded(RestartStage)
    /// The adopted table lists this process, so memory that survives a restart must now name it as
    /// the owner of the items.
    case admitted
    /// The loop owes a further delete, which must be in its file before this call returns.
    case owed(OwedDelete)
    /// The loop owes only these deletes, which replace its file.
    case stillOwed([OwedDelete])
    /// Reads have begun to wait for fills, or have been answered without the value.
    case fillWaits(begun: Int, givenUp: Int)
    /// News for a guest, or from one.
    case guest(GuestEvent)
}

/// A message from one loop's router to another's.
public enum RouterMail: Sendable {
    /// The results of deferred commands, sent to the event loop that received the commands.
    case results([DeferredResult])
    /// The fill lease of this key has ended.
    case fillOver(KeyHash)
    /// An account's client has hung up after waiting this long for a fill.
    case timedOut(account: UInt64, Interval)
    /// The loop has changes to send to the backup node, or replies that it has confirmed.
    case backups
    /// Reads from flash have ended; the device sends this.
    case values([FlashResult])
    /// A shard's batch of values has been moved on flash; the device sends this.
    case moves([FlashMove])
    /// An encoded message for a guest whose lease link the loop serves.
    case forGuest([UInt8], ConnectionNumber)
    /// This node's hot and pinned keys, for its guests.
    case ownHotKeys([[UInt8]])
    /// This owner has left a guest's renewal unanswered.
    case doubt(NodeID)
}

extension ShardSet {
    /// Returns true if `condition` holds for every shard, stopping at the first failure.
    func allSatisfy(_ condition: (inout ShardInstance) -> Bool) -> Bool {
        (0..<count).allSatisfy { use($0, condition) }
    }

    /// Calls `body` with every shard, or only with those that event loop `loop` of `loops`
    /// maintains.
    func forEach(of loop: Int = 0, among loops: Int = 1, _ body: (inout ShardInstance) -> Void) {
        for number in stride(from: loop, to: count, by: loops) { use(number, body) }
    }

    /// Calls `body` with the shard of a key.
    func use<Result: Sendable>(_ hash: KeyHash, _ body: (inout ShardInstance) -> Result) -> Result {
        use(shard(of: hash), body)
    }

    /// Empties `reply` and unpins the shard values that it references.
    func drop(_ reply: inout ReplyBuffer) {
        unpin(reply.splices)
        reply.removeAll()
    }

    /// Removes and returns the end of a reply, with copies of the values that it references.
    func take(from start: Int, of reply: inout ReplyBuffer) -> [UInt8] {
        let bytes = reply.flat(from: start)
        unpin(reply.truncate(to: start))
        return bytes
    }

    /// Unpins those of a reply's values that belong to shards.
    func unpin(_ splices: [Splice]) {
        for splice in splices where splice.isPinned {
            use(splice.shard) { $0.unpin(splice.value.token) }
        }
    }
}

extension RouterHost {
    /// By default a host does not count its requests.
    public var servedRequests: UInt64? { nil }
    /// By default a host does not count its clients' requests.
    public var clientRequests: UInt64? { nil }

    /// By default a host is a member, or standalone.
    public var isGuest: Bool { false }
    /// By default no other process shares a host's clock.
    public var machineClock: MachineClock { MachineClock(id: 0, origin: 0) }
    /// By default a host has no accounts.
    public func account(of client: UInt) -> UInt64 { 0 }
    /// By default a host has no flash.
    public var flash: (any FlashDevice)? { nil }

    /// Updates the read sessions' clock to `now`, and then calls `body` with the sessions.
    func useSessions<Result: Sendable>(
        at now: Instant, _ body: (inout ReadSessions) -> Result
    ) -> Result {
        useSessions { sessions in
            sessions.observe(now)
            return body(&sessions)
        }
    }
}

extension ShardInstance {
    /// Empties `output` and returns its contents as plain bytes, releasing this shard's pins.
    mutating func takeFlat(_ output: inout ReplyBuffer) -> [UInt8] {
        output.giveUpGap()
        let flat = output.flat
        for splice in output.splices { unpin(splice.value.token) }
        output.removeAll()
        return flat
    }
}

extension ReplyBuffer {
    /// The whole reply as one array, including copies of the shard values that it references.
    var flat: [UInt8] { flat(from: 0) }

    /// The reply from the start of one command's part as one array.
    func flat(from start: Int) -> [UInt8] {
        var flat: [UInt8] = []
        flat.reserveCapacity(start == 0 ? count : bytes.count - start)
        var position = start
        let bytes = bytes.unsafeBytes
        for splice in splices where start == 0 || splice.offset > start {
            flat.append(contentsOf: bytes[position..<splice.offset])
            flat.append(contentsOf: splice.value.bytes)
            position = splice.offset
        }
        flat.append(contentsOf: bytes[position...])
        return flat
    }
}
