internal import DataPlane
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

/// `kiln discard-absent`: keeps lost nodes from bringing back items of the keys that this node has
/// taken over.
///
/// A node that returns keeps its items only if the interim owner knows which keys have changed.
enum AbsentItemsAnswer {
    /// Drops the record of changed keys in all shards, and returns the answer.
    static func discard(in shards: ShardAccess, of cluster: ClusterShared) -> JSONText {
        let before = cluster.table.withLock { $0?.topology }
        if let before, !before.previousOwners.isEmpty {
            for shard in 0..<shards.count {
                shards.withShard(shard) { $0.changes.discard(through: before.epoch) }
            }
        }
        // The target of a hand-off that has begun may have fetched the record already.
        let after = cluster.table.withLock { $0?.topology }
        let isReturning =
            after.map { table in table.handOffs.contains { !table.returningArcs(of: $0).isEmpty } }
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("epoch", Int(clamping: before?.epoch ?? 0))
        json.add("complete", isReturning == false && after?.epoch == before?.epoch)
        return json
    }
}
