// All that a router knows of its node: a real one, or one of the simulator.
public import Coherence
public import DataPlane
public import Placement
public import Primitives
internal import Storage

/// The shards of a node, as its loops use them: each for a moment, while no other loop does.
public protocol ShardSet {
    /// The number of shards.
    var count: Int { get }

    /// Returns the number of the shard that has a key.
    func shard(of hash: KeyHash) -> Int

    /// Calls `body` with a shard.
    func use<Result: Sendable>(_ number: Int, _ body: (inout ShardInstance) -> Result) -> Result
}

/// The state that a loop shares with the other threads of its node, and its way to them.
///
/// A router calls it off the path of plain reads and writes only. It holds no rule: it locks, reads
/// the clock and passes news on.
public protocol RouterHost: AnyObject, ShardSet, SharedHandOffProgress {
    /// The number of the loop; it looks after the shard with that number, and every ``loops``-th.
    var loop: Int { get }
    /// The number of the node's loops.
    var loops: Int { get }
    /// The clock as it is now, however long ago the turn began.
    var now: Instant { get }
    /// The node's serve lease as it is now.
    var lease: ServeLease { get }
    /// The node's read leases, as they are looked at without a lock; nil on a node that is alone.
    var leaseCells: LeaseCells? { get }
    /// False if the node was told to leave hot keys alone: it neither holds copies nor gives any.
    var copiesHotKeys: Bool { get }

    /// Returns true if a key must have no copies, by its prefix.
    func forbidsCopies(of key: UnsafeRawBufferPointer) -> Bool

    /// Calls `body` with the sessions of those that hold copies of this node's keys.
    func useSessions<Result: Sendable>(_ body: (inout ReadSessions) -> Result) -> Result

    /// Calls `body` with the read leases; every reader sees afterwards what became of the owner's.
    func useLeases<Result: Sendable>(
        of owner: NodeID, _ body: (inout ReadLeaseTable) -> Result
    ) -> Result

    /// Executes a command that has waited, as `ShardInstance.run` does.
    func run(
        _ command: QueuedCommand, in shard: inout ShardInstance, at now: Moment,
        reply: inout ReplyBuffer
    ) -> (result: CommandResult, isRetrieval: Bool)

    /// Takes what another node says of hot keys and their load; returns the answer, if any.
    func take(_ message: CoherenceMessage) -> CoherenceMessage.Body?

    /// Passes news on, before the router goes on.
    func tell(_ news: RouterNews)
}

/// News of a router for the rest of its node.
public enum RouterNews: Sendable {
    /// Another loop has to be given this.
    case mail(RouterMail, loop: Int)
    /// A hand-off has got somewhere.
    case handOff(LoopHandOffs.Effect)
    /// So many bytes of hand-offs were sent.
    case sentHandOffBytes(Int)
    /// The copy of a key has come.
    case copyStored([UInt8], KeyHash)
    /// The copy of a key has ended: its owner is told so next.
    case copyEnded(KeyHash)
    /// No copy of this node's keys is served any more.
    case copiesRecalled
    /// Others may have copies of items that new flushes have ended.
    case flushedCopies
}

/// A message from one loop's router to another's.
public enum RouterMail: Sendable {
    /// Commands of the receiver that waited in a shard have been run, or never will be.
    case results([DeferredResult])
    /// Nobody has the right to fill this key any more.
    case fillOver(KeyHash)
}

extension ShardSet {
    /// Returns true if `condition` holds for each shard; the first for which it does not is the
    /// last that is asked.
    func allSatisfy(_ condition: (inout ShardInstance) -> Bool) -> Bool {
        (0..<count).allSatisfy { use($0, condition) }
    }

    /// Calls `body` with each shard, or with those that one of `loops` loops looks after.
    func forEach(of loop: Int = 0, among loops: Int = 1, _ body: (inout ShardInstance) -> Void) {
        for number in stride(from: loop, to: count, by: loops) { use(number, body) }
    }

    /// Calls `body` with the shard of a key.
    func use<Result: Sendable>(_ hash: KeyHash, _ body: (inout ShardInstance) -> Result) -> Result {
        use(shard(of: hash), body)
    }

    /// Empties `reply`, and gives the pins of its values back.
    func drop(_ reply: inout ReplyBuffer) {
        for splice in reply.splices { use(splice.shard) { $0.unpin(splice.value.token) } }
        reply.removeAll()
    }
}

extension RouterHost {
    /// Calls `body` with the sessions, judged by a turn's clock.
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
    /// Takes what this shard has composed as plain bytes.
    mutating func takeFlat(_ output: inout ReplyBuffer) -> [UInt8] {
        let flat = output.flat
        for splice in output.splices { unpin(splice.value.token) }
        output.removeAll()
        return flat
    }
}

extension ReplyBuffer {
    /// All bytes in order, copies of the spliced values among them.
    var flat: [UInt8] {
        var flat: [UInt8] = []
        flat.reserveCapacity(count)
        var position = 0
        let bytes = bytes.unsafeBytes
        for splice in splices {
            flat.append(contentsOf: bytes[position..<splice.offset])
            flat.append(contentsOf: splice.value.bytes)
            position = splice.offset
        }
        flat.append(contentsOf: bytes[position...])
        return flat
    }
}
