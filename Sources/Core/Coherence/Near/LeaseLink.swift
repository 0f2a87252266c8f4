// A guest is not in the routing table, so an owner reaches it only over a link that it has opened.

/// The link to which a guest's session belongs.
public struct LeaseLink: Equatable, Sendable {
    /// The owner's event loop that serves the link.
    public let loop: Int
    /// That loop's number for the link, which is never reused.
    public let connection: UInt64

    /// Describes a link.
    public init(loop: Int, connection: UInt64) {
        self.loop = loop
        self.connection = connection
    }
}
