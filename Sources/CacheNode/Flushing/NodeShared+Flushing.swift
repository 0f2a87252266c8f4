// Prefix flushes: the permission check, and the implementation for a standalone node.
internal import DataPlane
internal import NodeTransport
internal import Synchronization

extension NodeShared {
    /// Returns the reason why a client may not flush a prefix, or nil if it may.
    func objection(
        toFlushing prefix: [UInt8], by client: ConnectionPointer
    ) -> String? {
        guard live.flushAllEnabled.load(ordering: .relaxed) else {
            return "flushes are switched off on this node (-F)"
        }
        guard let limits = client.state.access.limits else { return nil }
        guard limits.rights.contains(.flush) else { return "this user may not flush" }
        return prefix.starts(with: limits.prefix) ? nil : "your keys have another prefix"
    }

    /// Invalidates all items under a prefix on a standalone node; returns false if too many prefix
    /// flushes are in progress.
    func flush(_ prefix: [UInt8]) -> Bool {
        flushLock.withLock { _ in
            // Check all shards first, so that the flush is all or nothing. The lock keeps other
            // flushes from starting in between.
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
