// The simulated node's interface for one loop's router.

import Coherence
import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Routing
import Storage

/// Gives a router access to its process's state and queues its events for the simulator.
final class ClusterHost: RouterHost {
    let memory: ClusterMemory
    let loop, loops: Int
    let copiesHotKeys = true
    var lease = ServeLease()
    /// The machine's clock, which advances by `pace` nanoseconds per read to model work.
    var clock = (time: Instant(nanoseconds: 0), pace: Int64(0))
    var news: [RouterEvent] = []
    /// For the observer: the executed commands, and the owners whose read leases were extended.
    var executions: [ClusterExecution] = []
    var lessors: [NodeID] = []

    init(_ memory: ClusterMemory, loop: Int, of loops: Int) {
        (self.memory, self.loop, self.loops) = (memory, loop, loops)
    }

    var near: (any NearHost)? { memory.fetches == nil ? nil : memory }
    var flash: (any FlashDevice)? { memory.flash }
    var isGuest: Bool { memory.guestID != nil }
    var count: Int { memory.shards.count }
    var owesDeletes: Bool { memory.outages.count > 0 }
    var leaseCells: LeaseCells? { memory.leases.cells }
    var now: Instant {
        defer { clock.time = clock.time.advanced(by: .nanoseconds(clock.pace)) }
        return clock.time
    }

    func shard(of hash: KeyHash) -> Int { memory.shard(of: hash) }
    func account(of client: UInt) -> UInt64 { UInt64(client) / UInt64(FillHabits.accountSize) }
    func forbidsCopies(of key: UnsafeRawBufferPointer) -> Bool { false }
    func handle(_ message: CoherenceMessage) -> CoherenceMessage.Body? { nil }
    func use(_ body: (inout HandOffProgress) -> Void) { body(&memory.progress) }

    func notify(_ news: RouterEvent) {
        switch news {
        case .copyEnded(let hash): RegionMirror.endCopies(of: hash, in: memory.regions)
        case .owed(let delete): memory.owedFiles[loop].append(delete)
        case .stillOwed(let deletes): memory.owedFiles[loop] = deletes
        default: break
        }
        self.news.append(news)
    }

    func use<Result: Sendable>(_ number: Int, _ body: (inout ShardInstance) -> Result) -> Result {
        body(&memory.shards[number].shard)
    }

    func useOutageLedger<Result: Sendable>(_ body: (inout OutageLedger) -> Result) -> Result {
        body(&memory.outages)
    }

    func useSessions<Result: Sendable>(_ body: (inout ReadSessions) -> Result) -> Result {
        body(&memory.sessions)
    }

    func useLeases<Result: Sendable>(
        of owner: NodeID, _ body: (inout ReadLeaseTable) -> Result
    ) -> Result {
        let before = memory.endOfLease(from: owner)
        defer { if memory.endOfLease(from: owner) > before { lessors.append(owner) } }
        return RegionMirror.changeLease(of: owner, &memory.leases, in: memory.regions, body)
    }

    func run(
        _ command: QueuedCommand, in shard: inout ShardInstance, at now: Moment,
        reply: inout ReplyBuffer
    ) -> (result: CommandResult, isRetrieval: Bool) {
        let now = Moment(
            now.clocks, notBefore: memory.bound(now.notBefore), writtenSince: now.writtenSince)
        let snapshot = ClusterExecution.Snapshot(command.key, in: &shard, at: now)
        let start = reply.bytes.count
        let outcome = shard.run(command, parser: RequestParser().forNodes, at: now, reply: &reply)
        executions.append(
            ClusterExecution(
                of: command, outcome.result.outcome, since: snapshot, in: &shard,
                reply: Array(reply.bytes.unsafeBytes[start...])))
        return outcome
    }
}
