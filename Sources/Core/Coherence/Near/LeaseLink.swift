// A guest is not in the routing table, so an owner reaches it only over a link that it has opened.
public import Primitives

/// The link to which a guest's session belongs.
public struct LeaseLink: Equatable, Sendable {
    /// The owner's event loop that serves the link.
    public let loop: Int
    /// That loop's number for the link, which is never reused.
    public let connection: UInt64
    /// A hash of the guest's account and name, by which it is banned.
    public let name: NodeID

    /// Describes a link.
    public init(loop: Int, connection: UInt64, name: NodeID) {
        self.loop = loop
        self.connection = connection
        self.name = name
    }
}
