/// A sampled request, as the data path reports it.
public struct KeySample: Equatable, Sendable {
    /// The key's hash, which also determines its position on the hash ring.
    public var hash: UInt64
    /// True if the request may change the item.
    public var isWrite: Bool
    /// True if a read found the item; meaningless for writes.
    public var isHit: Bool
    /// True if the event loop answered the read from its own copy.
    public var isLockFree = false
    /// Bytes of the value read or written.
    public var byteCount: Int
    /// A number that identifies the client's connection.
    public var client: UInt64
    /// The index of the arc that contains the key; 0 on a standalone node.
    public var arc: Int

    /// Creates a sample.
    public init(
        hash: UInt64, isWrite: Bool, isHit: Bool, byteCount: Int, client: UInt64, arc: Int = 0
    ) {
        self.hash = hash
        self.isWrite = isWrite
        self.isHit = isHit
        self.byteCount = byteCount
        self.client = client
        self.arc = arc
    }
}
