// Reads that share a fetch. A read may get the value of any fetch that was executed after its
// client had sent it, and `PromiseLedger` accepts no other.

import Coherence
import Primitives
import Routing

extension WholeCluster {
    /// Sometimes treats a read's key as crowded, because a few clients seldom make it so.
    mutating func feignCrowd(before operation: ClusterOperation, _ loop: ClusterLoop) {
        guard !isAtPeace, operation.isPlainRead, delays.chance(permille: 150) else { return }
        loop.router.noteCrowd(of: hashes[operation.key])
    }

    /// Returns the operation for a request that no client sent: a shared fetch or an owed delete.
    mutating func ownRequest(_ payload: [UInt8], of machine: Int) throws(Finding)
        -> ClusterOperation
    {
        let text = String(decoding: payload, as: UTF8.self)
        guard let key = keys.indices.first(where: { text == "gets key-\($0)\r\n" }) else {
            return try owedDelete(payload, of: machine)
        }
        operations += 1
        let read = ClusterOperation(
            number: operations, kind: .gets, key: key, isQuiet: false, text: text, began: world.now,
            floor: ledger.floor(key))
        read.caller = .severalClients
        return read
    }

    /// Forgets a miss if a message says that a shared fetch has answered its read.
    func noteUnseenMiss(in frame: ClusterFrame, _ loop: ClusterLoop) {
        guard frame.header.kind == .coherence,
            case .missUnseen(let hash, let caller)? = try? CoherenceMessage(protobuf: frame.payload)
                .body, let key = hashes.firstIndex(of: hash)
        else { return }
        loop.shard(of: hash).misses.forget(key, of: caller)
    }

    /// Allows the reads that are open now to return the value that a shared fetch has just found.
    func offerValue(of fetch: ClusterOperation) {
        guard let value = fetch.before else { return }
        for read in clients.flatMap(\.open) where read.key == fetch.key && !read.isUnconditional {
            read.earlierValues.append(value)
        }
    }
}

extension ClusterLoop {
    /// Returns the region of a client's account, if its node shares memory.
    func region(of end: ClusterEnd) -> NearMemory? {
        let regions = host.memory.regions
        guard case .client(let connection) = end, !regions.isEmpty else { return nil }
        return regions[connection.client % regions.count]
    }
}
