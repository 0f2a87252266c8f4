// The mistakes in `--servers` of which a guest warns, in its log and its status.
package import Placement

/// A reason to correct `--servers`, although the guest may be serving.
package enum ServerListFault: Equatable, Sendable {
    /// These servers belong to another cluster than the guest uses.
    case otherCluster([NodeAddress])
    /// Fewer than two servers are members, or not the only one.
    case tooFewMembers(others: [NodeAddress])

    /// The finding, as a sentence without its capital and its full stop.
    package var finding: String {
        switch self {
        case .otherCluster: "--servers lists a node of another cluster"
        case .tooFewMembers: "--servers lists too few members of the cluster"
        }
    }

    /// The addresses and the remedy, in the same form.
    package var advice: String {
        switch self {
        case .otherCluster(let servers):
            "another cluster than this node's answers at"
                + " \(servers.map(\.text).joined(separator: ", ")), so machines may miss each"
                + " other's writes: list only the nodes of the right one, and restart this node"
        case .tooFewMembers(let servers):
            "no member answers at \(servers.map(\.text).joined(separator: ", ")), so a later"
                + " start may not find the cluster: list current nodes, or start those again"
        }
    }
}
