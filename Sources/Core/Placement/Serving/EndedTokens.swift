// A key's new owner may not know the fencing tokens that the previous owner has seen. So each
// routing table comes with the tokens of the locks that had ended by then, which no node accepts.

/// The fencing tokens whose holders had lost or released their locks at some point of the log.
public struct EndedTokens: Equatable, Sendable {
    /// The log index at that point; a token is the index of the entry that granted it.
    public let index: UInt64
    private let held: Set<UInt64>

    /// Creates the set of all tokens up to `index`, except for those that were still held.
    public init(through index: UInt64 = 0, except held: [UInt64] = []) {
        (self.index, self.held) = (index, Set(held))
    }

    /// Returns true if a token belongs to no current or later holder of a lock.
    public func contains(_ token: UInt64) -> Bool {
        index > 0 && token <= index && !held.contains(token)
    }
}
