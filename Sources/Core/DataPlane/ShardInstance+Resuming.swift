// Starts a shard on a store that may hold the items of a previous process.
import Primitives
public import Storage

extension ShardInstance {
    /// Creates a shard whose versions continue from those of the previous process, if any.
    ///
    /// Without one it starts in epoch 0. CAS uniques on a standalone node then start at 1, which
    /// suits clients that read only 32 bits.
    ///
    /// - Parameters:
    ///   - store: The shard's storage, empty or reopened.
    ///   - index: The shard's index in the node.
    ///   - leastCounter: The lowest initial version counter, which is nonzero only in tests.
    public init(resuming store: consuming Store, index: Int, leastCounter: UInt64 = 0) {
        let latest = store.latestVersion.value
        self.init(
            store: store, epoch: latest >> Version.counterBits, index: index,
            counter: max(leastCounter, latest & (1 << Version.counterBits - 1)))
    }
}
