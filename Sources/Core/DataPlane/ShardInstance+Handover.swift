// Passes a shard's fences and fill leases to the next process in a restart in place.
package import Handover
package import Primitives

extension ShardInstance {
    /// Returns the fences and fill leases, which are not stored with the items.
    package mutating func handOver(at now: Instant) -> HandedShard {
        var handed = HandedShard()
        (handed.fences, handed.fenceFloor) = (fences.all, fences.floor)
        handed.fills = fills.all(at: now)
        return handed
    }

    /// Takes over the previous process's fences and fill leases of this shard's keys.
    package mutating func inherit(_ handed: HandedShard, at now: Instant) {
        fences.raiseFloor(to: handed.fenceFloor)
        for fence in handed.fences { fences.raise(fence.hash, to: fence.token) }
        for fill in handed.fills { fills.inherit(fill, at: now) }
    }
}
