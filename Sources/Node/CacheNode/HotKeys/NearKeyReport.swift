// The part of `kiln why` that says which near nodes hold a key, or why none may.
internal import Coherence
internal import DataPlane
internal import NearRegion
internal import NodeControl
internal import NodeTransport
internal import NodeViews
internal import Placement
internal import Primitives

/// Describes a key's copies on near nodes.
enum NearKeyReport {
    /// Returns nil if the cluster has no near nodes; call this only on an event loop of the owner.
    static func json(_ key: [UInt8], isHot: Bool, _ shared: NodeShared) -> JSONText? {
        guard shared.cluster?.guests.isEmpty == false else { return nil }
        let (hash, shards) = (KeyHash(of: key.span.bytes), shared.shards.access)
        let facts = shards.withShard(shards.shard(of: hash)) {
            $0.rounds.nearFacts(hash, isHot: isHot)
        }
        let names = facts.holders.compactMap { shared.nearName(of: $0) }.sorted()
        var json = JSONText()
        json.add("holder_count", names.count)
        json.add("holders", Array(names.prefix(CoherenceMessage.accountHolderLimit)))
        json.add("reads", facts.reads)
        json.add("invalidations", facts.invalidations)
        json.add("refusal", optional: refusal(key, facts, isHot: isHot, shared))
        return json
    }

    /// Returns the reason for which a near node would now be refused a copy.
    private static func refusal(
        _ key: [UInt8], _ facts: NearKeyFacts, isHot: Bool, _ shared: NodeShared
    ) -> String? {
        guard shared.hotKeys.mode == .on else { return "mode" }
        if !isHot, key.withUnsafeBytes(shared.hotKeys.forbidsCopies) { return "forbidden" }
        return switch facts.refusal {
        case .unprofitable: "unprofitable"
        case .directoryFull: "directory_full"
        default: nil
        }
    }
}
