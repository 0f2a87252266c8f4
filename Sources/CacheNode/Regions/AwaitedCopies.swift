internal import Primitives

/// Tracks the hot-key copies being fetched, and the shared-memory regions to publish them in.
struct AwaitedCopies {
    /// The maximum number of pending copies tracked.
    ///
    /// Dropping an entry is harmless, because the next read of its key publishes the copy.
    static let limit = 256

    private var waiting: [(hash: KeyHash, region: SharedRegion)] = []

    mutating func note(_ hash: KeyHash, for region: SharedRegion) {
        guard !waiting.contains(where: { $0.hash == hash && $0.region === region }) else { return }
        if waiting.count >= Self.limit { waiting.removeFirst() }
        waiting.append((hash, region))
    }

    mutating func take(_ hash: KeyHash) -> [SharedRegion] {
        guard !waiting.isEmpty else { return [] }
        let regions = waiting.filter { $0.hash == hash }.map(\.region)
        waiting.removeAll { $0.hash == hash }
        return regions
    }
}
