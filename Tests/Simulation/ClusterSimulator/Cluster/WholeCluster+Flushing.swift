// Full flushes and overlapping prefix flushes. Shards learn of prefix flushes the same way as of
// tables. Once the requesting client has its answer, no node may serve a flushed item.

import Coherence
import ControlPlane
import DataPlane
import Placement
import Primitives

extension WholeCluster {
    /// Asks a node to flush everything or one prefix, for the operator or for a client.
    mutating func flush(
        _ prefix: String?, at index: Int, for client: ClientFlush? = nil, owed: OwedFlush? = nil
    ) throws(Finding) {
        let bytes = prefix.map { Array($0.utf8) }
        steward.flushes.append(
            ClusterSteward.Flush(
                ticket: steward.nextTicket, began: world.now,
                keys: keys.indices.filter { keys[$0].starts(with: bytes ?? []) },
                isOfPrefix: prefix != nil, client: client, owed: owed))
        world.note("flush \(prefix ?? "all") at \(nodes[index].name)")
        try ask(bytes.map { .flushPrefix($0) } ?? .flush, at: index)
    }

    /// Returns one of several nested prefixes: `key-`, `key-1` or the name of one key.
    mutating func drawPrefix() -> String {
        switch choices.below(5) {
        case 0: "key-"
        case 1, 2: "key-1"
        default: "key-\(choices.below(keys.count))"
        }
    }

    /// Returns the flushes to give to a loop, and updates the observer's records for them.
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

    /// Reports to the control plane the last flush whose items have all been removed.
    mutating func tellSwept(on index: Int) throws(Finding) {
        guard let process = nodes[index].process else { return }
        for loop in process.loops where process.shards[loop.number].hasUnsweptFlushes {
            wake(
                LoopAddress(machine: index, bootID: process.bootID, loop: loop.number), after: 1_000
            )
        }
        let number = process.shards.map(\.sweptFlush).min() ?? 0
        guard number > process.sweptFlush else { return }
        process.sweptFlush = number
        try step(.flushesSwept(through: number), on: index)
    }

    /// Checks that once a node reports a flush as installed, no copy of its flushed keys can be
    /// served.
    func judgeCopies(ofFlushedKeysOf index: Int, _ process: ClusterProcess) throws(Finding) {
        for key in keys.indices {
            let own = process.shards[key % Self.shardsPerNode]
            for holder in nodes.withGuests where holder.index != index {
                guard let other = holder.process,
                    case let shard = other.shards[key % Self.shardsPerNode],
                    let copy = shard.copy(of: keys[key]),
                    other.leases.entries[Int(copy.owner)].owner == nodes[index].id,
                    // The leader waits out the leases granted by a previous process.
                    copy.session >= ReadSessions.firstNumber(forBootID: process.bootID),
                    case let now = clock(of: holder.index),
                    other.leases.cells.covers(copy.owner, copy.session, at: now),
                    // A copy's version is at least the one its owner checks the item against.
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
