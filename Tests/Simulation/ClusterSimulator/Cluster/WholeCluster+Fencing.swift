// Late writes: a client that was paused for longer than its lock lasts keeps writing as if it still
// held the lock. Each lock guards its own keys, so a write with a lower token than its key has seen
// is late and must be refused.
//
// A key's owner remembers the highest token and passes it on in a hand-off. The observer tracks
// which processes must know it. Any other node must refuse lower tokens once it has installed a
// table that is newer than the write.

import ControlPlane
import Placement
import Primitives

/// The lock and fencing token that a client writes with.
struct FencedRight {
    /// The number of keys that each lock guards.
    static let keysPerLock = 2

    var lock: Int
    var token: UInt64
}

/// The observer's record of the tokens that keys have seen.
struct FenceLedger {
    /// One process of a node.
    struct Owner: Equatable {
        var id: NodeID
        var bootID: UInt64
    }

    private struct Memory {
        /// The token of the last fenced write, and the processes that must know it.
        var token: UInt64 = 0
        var owners: [Owner] = []
        /// The highest token that the key has ever seen.
        var highest: UInt64 = 0
        /// The newest epoch at the time of the last fenced write.
        var epoch: UInt64 = 0
    }

    /// The lowest token of the drill, which no lock has, so that only a hand-off can pass it on.
    static let drillToken: UInt64 = 1 << 40

    private var memories: [Memory]
    /// The newest epoch that any node has applied.
    var epoch: UInt64 = 0

    init(keys: Int) {
        memories = Array(repeating: Memory(), count: keys)
    }

    /// The highest token that a key has ever seen.
    func highest(_ key: Int) -> UInt64 { memories[key].highest }

    /// Checks a process's decision on a fenced write and returns the matching coverage event.
    mutating func judged(
        _ operation: ClusterOperation, isRefused: Bool, by owner: Owner,
        _ control: ControlPlaneInstance
    ) throws(Finding) -> CoverageEvent {
        let memory = memories[operation.key]
        guard !isRefused else {
            let hasEnded =
                operation.fence <= control.appliedIndex
                && !control.state.locks.locks.contains { $0.token == operation.fence }
            guard operation.fence < memory.highest || hasEnded else {
                throw Finding(
                    "only late writes are refused",
                    "\(operation.brief), and the highest token was \(memory.highest)")
            }
            return .lateWritesRefused
        }
        let isLate = operation.fence < memory.token
        let knowsEnd = control.installedEpoch > memory.epoch && memory.token < Self.drillToken
        guard !isLate || !memory.owners.contains(owner) && !knowsEnd else {
            throw Finding(
                "an old token never wins",
                "\(operation.brief) is stored by who has seen \(memory.token)")
        }
        memories[operation.key] = Memory(
            token: operation.fence, owners: [owner],
            highest: max(memory.highest, operation.fence), epoch: epoch)
        return .fencedWrites
    }

    /// Records that a hand-off delivered the source's token for a key to the target.
    mutating func delivered(_ key: Int, from source: Owner, to target: Owner) {
        guard memories[key].owners.contains(source), !memories[key].owners.contains(target) else {
            return
        }
        memories[key].owners.append(target)
    }
}

extension WholeCluster {
    /// Returns a write under a lock that the client holds or once held, or nil if it never had one.
    ///
    /// Each client is paired with one lock client and picks up its new tokens only some of the
    /// time.
    mutating func makeFencedWrite(_ number: Int) -> [ClusterOperation]? {
        let locker = lockers[number % LockClient.count]
        if locker.token != 0, choices.chance(permille: 700) {
            clients[number].right = FencedRight(lock: locker.lock, token: locker.token)
        }
        guard let right = clients[number].right else { return nil }
        let key = right.lock + LockClient.lockCount * choices.below(FencedRight.keysPerLock)
        // Unlike other writes, this one waits for no lease, so a quiet one can be refused at once.
        let isQuiet = choices.chance(permille: 300)
        let write = make(.fenced, key, number, isQuiet: isQuiet, fence: right.token)
        return isQuiet ? [write, make(.gets, key, number)] : [write]
    }

    /// Checks the result of a fenced write.
    mutating func judgeFence(
        _ operation: ClusterOperation, _ before: StoredValue?, _ after: StoredValue?,
        _ reply: [UInt8], on node: ClusterNode, _ process: ClusterProcess
    ) throws(Finding) {
        guard operation.kind == .fenced else { return }
        let isRefused = reply.starts(with: Array("EX".utf8))
        guard !isRefused || before == after else {
            throw Finding(
                "what is refused changes nothing",
                "\(operation.brief): \(String(describing: before)) -> \(String(describing: after))")
        }
        let event = try fences.judged(
            operation, isRefused: isRefused, by: .init(id: node.id, bootID: process.bootID),
            process.control)
        world.coverage.add(event)
    }

    /// Records that a hand-off's target has received all of the source's tokens.
    mutating func noteTokens(of handOff: HandOff) {
        let arcs = arcSet(of: handOff)
        for key in keys.indices {
            let bytes = keys[key]
            guard arcs.contains(bytes.span.bytes, KeyHash(of: bytes.span.bytes)) else { continue }
            fences.delivered(
                key, from: .init(id: handOff.source, bootID: handOff.sourceBootID),
                to: .init(id: handOff.target, bootID: handOff.targetBootID))
        }
    }

    // MARK: The drill

    /// Writes each guarded key with a new token, before arcs move.
    mutating func fenceKeys() throws(Finding) {
        for key in 0..<LockClient.lockCount * FencedRight.keysPerLock {
            _ = try carryOut(
                .fenced, key, at: choices.below(nodes.count),
                fence: max(fences.highest(key), FenceLedger.drillToken) + 2)
        }
    }

    /// Writes each guarded key with an older token, after arcs have moved.
    mutating func writeLate() throws(Finding) {
        for key in 0..<LockClient.lockCount * FencedRight.keysPerLock
        where fences.highest(key) > FenceLedger.drillToken {
            _ = try carryOut(
                .fenced, key, at: choices.below(nodes.count), fence: fences.highest(key) - 1)
        }
    }
}
