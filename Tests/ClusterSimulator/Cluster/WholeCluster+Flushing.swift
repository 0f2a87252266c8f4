// Flushes, of everything and of prefixes that overlap. Shards learn of the latter as they do of
// tables; once the client that asked has its answer, nobody serves what they have ended.

import Coherence
import ControlPlane
import DataPlane
import Placement
import Primitives

extension WholeCluster {
    /// Has a node flush everything, or a prefix.
    mutating func flush(_ prefix: String?, at index: Int) throws(Finding) {
        let bytes = prefix.map { Array($0.utf8) }
        steward.flushes.append(
            ClusterSteward.Flush(
                ticket: steward.nextTicket, began: world.now,
                keys: keys.indices.filter { keys[$0].starts(with: bytes ?? []) },
                isOfPrefix: prefix != nil))
        world.note("flush \(prefix ?? "all") at \(nodes[index].name)")
        try ask(bytes.map { .flushPrefix($0) } ?? .flush, at: index)
    }

    /// All keys, those with a 1, or one: each begins like the one before.
    mutating func drawPrefix() -> String {
        switch choices.below(5) {
        case 0: "key-"
        case 1, 2: "key-1"
        default: "key-\(choices.below(keys.count))"
        }
    }

    /// Returns the flushes that a loop is told of, which the observer takes note of.
    func flushes(
        _ news: ClusterFlushes, for loop: ClusterLoop, _ process: ClusterProcess
    ) -> ClusterFlushes {
        var news = news
        let shard = process.shards[loop.number]
        if let arrival = process.arrival, !arrival.received.isEmpty, news.newest > shard.knownFlush
        {
            let fresh = news.flushes.filter { $0.number > shard.knownFlush }
            process.arrival?.received = arrival.received.filter { key, _ in
                news.gaps == 0 && !fresh.contains { keys[key].starts(with: $0.prefix) }
            }
        }
        if has(.laterFlushHidesEarlier) {
            news.flushes = news.flushes.enumerated().filter { place, flush in
                !news.flushes[(place + 1)...].contains { later in
                    later.prefix.starts(with: flush.prefix)
                        || flush.prefix.starts(with: later.prefix)
                }
            }.map(\.element)
        }
        return news
    }

    /// Tells the control plane how far what was flushed is removed.
    mutating func tellSwept(on index: Int) throws(Finding) {
        guard let process = nodes[index].process else { return }
        for loop in process.loops where process.shards[loop.number].hasUnsweptFlushes {
            wake(LoopAddress(machine: index, life: process.life, loop: loop.number), after: 1_000)
        }
        let number = process.shards.map(\.sweptFlush).min() ?? 0
        guard number > process.sweptFlush else { return }
        process.sweptFlush = number
        try step(.flushesSwept(through: number), on: index)
    }

    /// A node says that it knows some flushes: no copy of a key of its own may be served that they
    /// have ended.
    func judgeCopies(ofFlushedKeysOf index: Int, _ process: ClusterProcess) throws(Finding) {
        for key in keys.indices {
            let own = process.shards[key % Self.shardsPerNode]
            for holder in nodes where holder.index != index {
                guard let other = holder.process,
                    case let shard = other.shards[key % Self.shardsPerNode],
                    let copy = shard.copy(of: keys[key]),
                    other.leases.entries[Int(copy.owner)].owner == nodes[index].id,
                    // The leader waits for the leases of an earlier life.
                    copy.session >= ReadSessions.firstNumber(ofLife: process.life),
                    case let now = clock(of: holder.index),
                    other.leases.cells.covers(copy.owner, copy.session, at: now),
                    // A copy has the version by which its owner judges the item, or a higher one.
                    let version = shard.version(of: keys[key], at: now),
                    own.hasFlushed(keys[key], version)
                else { continue }
                throw Finding(
                    "no copy outlives its flush once its owner knows that",
                    "\(holder.name) still serves version \(version.value) of key-\(key)")
            }
        }
    }
}
