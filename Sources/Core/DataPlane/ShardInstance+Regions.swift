// Publishes copies of other nodes' keys in shared memory, where local programs read them directly.
public import NearRegion
public import Primitives
import Storage

extension ShardInstance {
    /// The minimum remaining time to live, in nanoseconds, for publishing a copy in shared memory.
    ///
    /// Shorter-lived copies are not worth publishing. The limit also excludes the temporary copies
    /// that an owner gives out during a slow invalidation, which only the node itself may serve.
    static let leastShownNanoseconds: Int64 = 1_000_000_000

    /// Publishes this shard's copy of a key in a region, unless it is already there.
    ///
    /// - Precondition: The shard has the copy, and its session is not known to have ended.
    /// - Parameters:
    ///   - key: The key.
    ///   - hash: The key's hash.
    ///   - session: The session in which the copy was fetched.
    ///   - cell: The cell of that session's lease.
    ///   - part: The part of the region that the key belongs to.
    ///   - now: The time of the current event loop iteration.
    ///   - distance: How far the region's clock is ahead of the shard's, in nanoseconds.
    public mutating func publishCopy(
        _ key: RawSpan, _ hash: KeyHash, session: UInt64, cell: Int, in part: inout RegionPart,
        at now: Instant, clockDistance distance: Int64
    ) {
        guard !part.holds(hash, of: session),
            let item = store.find(key, hash: hash, at: now, notBefore: .lowest)
        else { return }
        let attributes = store.attributes(of: item)
        var copy = RegionCopy(hash, session: session, cell: cell)
        (copy.flags, copy.cas) = (attributes.flags, attributes.cas)
        copy.hasBinaryKey = attributes.state.contains(.binaryKey)
        if let left = attributes.expiry.nanosecondsLeft(at: now) {
            guard left >= Self.leastShownNanoseconds else { return }
            // Expire 1% early to allow for clock drift.
            let end = now.nanoseconds + left - left / 100 + distance
            copy.expiry = UInt64(max(0, end))
        }
        part.publish(copy, key: key, value: store.value(of: item))
    }
}
