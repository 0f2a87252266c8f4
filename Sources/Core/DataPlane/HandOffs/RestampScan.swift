// Gives a shard's old items new versions, so that they outlive the merging of arc records at the
// beginning and the end of a crossing.
import Coherence
public import Primitives
import Storage

/// An incremental scan that restamps the valid items below a version.
///
/// An item is changed in place, so its CAS rises once, as after a write. The scan cannot make an
/// invalid item valid: it restamps only what may be served now, and any later flush or change of
/// owner invalidates the new version too.
public struct RestampScan {
    /// The number of buckets scanned per step, about 150 items; the shard is locked meanwhile.
    private static let bucketsPerStep = 32

    private var bucket = 0
    private var hold: ScanHold?

    /// Creates a scan that starts at the first bucket.
    public init() {}

    /// Scans the next batch of buckets.
    ///
    /// - Parameters:
    ///   - shard: The shard, which must issue versions at or above `floor`.
    ///   - floor: The lowest version that needs no restamping.
    ///   - now: The current time.
    ///   - notBefore: Returns a key's lowest valid version, or nil if this node may not serve it.
    /// - Returns: True once the whole shard has been scanned.
    public mutating func step(
        in shard: inout ShardInstance, below floor: Version, at now: Instant,
        notBefore: (RawSpan, KeyHash) -> Version?
    ) -> Bool {
        let last = min(shard.store.scanEnd, bucket + Self.bucketsPerStep)
        var old: [(key: [UInt8], hash: KeyHash)] = []
        bucket = shard.store.visit(buckets: min(bucket, last)..<last, at: now) { item in
            let (key, version) = (item.keyBytes, item.attributes.version)
            guard version < floor, case let hash = KeyHash(of: key.bytes),
                let bound = notBefore(key.bytes, hash), version >= bound
            else { return true }
            old.append((Array(key), hash))
            return true
        }
        for (key, hash) in old { Self.restamp(key.span.bytes, hash, in: &shard, at: now) }
        hold = bucket < shard.store.scanEnd ? shard.store.scanHold : nil
        return hold == nil
    }

    private static func restamp(
        _ key: RawSpan, _ hash: KeyHash, in shard: inout ShardInstance, at now: Instant
    ) {
        guard let item = shard.store.find(key, hash: hash, at: now, notBefore: .lowest) else {
            return
        }
        var attributes = item.attributes
        // Copies and backups show the old CAS, and a fill lease has it as its token.
        if attributes.state.isLeased || shard.rounds.isKept(hash)
            || shard.backups.source.covers(key, hash)
        {
            attributes.clientCAS = attributes.cas
        }
        attributes.version = attributes.version.renewed(in: shard.epoch)
        // An owed delete must not conclude from the counter that the epoch has no value yet.
        shard.versions.counter += 1
        shard.versions.times.removeAll()
        do {
            try shard.store.setAttributes(item, key, hash: hash, to: attributes, at: now)
        } catch {
            // There is no memory for the CAS field. The item stays as it is, and becomes a miss.
        }
    }
}
