// The owner's decision whether a near node may keep what it is about to read.
public import Coherence
public import Primitives
import Storage

extension NearFetch {
    /// The least time to live for which a copy in shared memory is worth keeping.
    private static let leastTimeToLive = Interval.milliseconds(2)

    /// Lists the near node as a holder of the key if it may keep a copy, and describes the item.
    ///
    /// The caller executes the frame's read afterwards. The item cannot change in between without
    /// an invalidation, so the value in the reply is the one that the grant describes.
    ///
    /// - Precondition: The caller may serve the key, and the near node's session may get copies.
    /// - Parameters:
    ///   - grant: A refusal of this fetch, which becomes the answer.
    ///   - holder: The near node.
    ///   - caller: The client whose read asks for the copy.
    ///   - shard: The key's shard.
    ///   - now: A time after the request arrived, and the key's lowest valid version.
    ///   - effects: Receives the invalidations with which a full directory makes room.
    public func answer(
        _ grant: inout NearGrant, of holder: NodeID, for caller: Caller = .nobody,
        in shard: inout ShardInstance, at now: Moment, effects: inout [InvalidationRounds.Effect]
    ) {
        let hash = grant.hash
        let item = shard.store.find(key.span.bytes, hash, now)
        // The reply to a hit, and so its grant, waits until the backup node has the item.
        guard shard.mayCopy(item, hash, isReplyHeld: item != nil) else {
            return grant.refusal = .changing
        }
        if let item {
            let attributes = shard.store.attributes(of: item)
            grant.flags = attributes.flags
            grant.cas = attributes.cas
            grant.nanosecondsLeft = attributes.expiry.nanosecondsLeft(at: now.instant)
            grant.valueCount = shard.store.valueCount(of: item)
            grant.hasBinaryKey = attributes.state.contains(.binaryKey)
            let left = Interval(nanoseconds: grant.nanosecondsLeft ?? .max)
            grant.nanosecondsLeft = shard.copyLifetime(of: attributes, hash, at: now.instant)
            guard left >= Self.leastTimeToLive, grant.nanosecondsLeft ?? 1 > 0 else {
                return grant.refusal = .expiring
            }
        } else if !keepsMiss || shard.store.isReopening
            || !shard.fills.misses.isUnfilled(key.span.bytes, hash, for: caller)
        {
            // The previous process's items appear without a write, and a fill needs its lease.
            return grant.refusal = .absent
        }
        let refusal = shard.rounds.keep(
            self, hash, by: holder, isLarge: grant.valueCount >= Self.largeBytes, at: now.instant,
            effects: &effects)
        if let refusal { return grant.refusal = refusal }
        grant.kind = item == nil ? .miss : .value
    }
}
