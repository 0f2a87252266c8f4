// Flushes by prefix: who may ask for them, and what a node does that is alone.
internal import DataPlane
internal import NodeTransport
internal import Synchronization

extension NodeShared {
    /// The reason why a client may not flush a prefix; nil where it may.
    func objection(
        toFlushing prefix: [UInt8], by client: ConnectionPointer
    ) -> String? {
        guard live.flushAllEnabled.load(ordering: .relaxed) else {
            return "flushes are switched off on this node (-F)"
        }
        guard let limits = client.pointee.limits else { return nil }
        guard limits.rights.contains(.flush) else { return "this user may not flush" }
        return prefix.starts(with: limits.prefix) ? nil : "your keys have another prefix"
    }

    /// Ends every item stored so far under a prefix, on a node that is alone; false where too many
    /// prefixes are being flushed.
    func flush(_ prefix: [UInt8]) -> Bool {
        flushLock.withLock { _ in
            // Nobody else adds any: where all shards have room, none is left out.
            for shard in 0..<shards.access.count {
                let hasRoom = shards.access.withShard(shard) { $0.hasRoom(forFlushOf: prefix) }
                guard hasRoom else { return false }
            }
            for shard in 0..<shards.access.count {
                shards.access.withShard(shard) { $0.flush(prefix) }
            }
            return true
        }
    }
}
