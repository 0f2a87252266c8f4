// Protects items that are read on other nodes, and so look unused here, from eviction.
public import Primitives

extension Store {
    /// The bytes evicted so far, as a multiple of the store's memory.
    public var turnover: Double {
        Double(balance.clock.fresh + balance.clock.main) / Double(GhostClock.ticksPerMemory)
    }

    /// Marks the item with this hash as used, as ``noteUse(_:)`` does, without loading the item.
    ///
    /// Rarely, this marks another item instead, whose hash shares some bits.
    public mutating func noteUse(of hash: KeyHash) {
        guard let word = index.find(mixed(hash), where: { _ in true }) else { return }
        if Index.frequency(word) == 0 { Index.setFrequency(word, 1) }
    }
}
