// The cluster's verdict on how its clients connect.

/// The way in which clients choose the node that they ask for a key.
public enum ClientRouting: UInt8, CaseIterable, Sendable {
    /// Too few keys have been sampled repeatedly to tell.
    case unknown
    /// Each key keeps to one address, as with a server list.
    case byKey
    /// Keys arrive at any node, as behind a balancer.
    case anyNode
    /// Some keys keep to one address, and others do not.
    case mixed
}
