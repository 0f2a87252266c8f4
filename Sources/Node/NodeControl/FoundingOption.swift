// The options that only the node which founds a cluster applies.
public import Placement

/// An option whose value a cluster stores when it is founded, and which nodes ignore afterwards.
public enum FoundingOption: Equatable, Sendable {
    /// `--failover`.
    case failover(isFast: Bool)
    /// `--follow`.
    case follow(FollowMode)
    /// `--client-hash`.
    case clientHash(PositionFunction)
    /// `--placement`.
    case placement(RingSettings.Kind)
    /// `--without-quorum`.
    case withoutQuorum(servesStale: Bool)

    /// Returns a warning if the cluster has another setting than this option asks for.
    func warning(in topology: Topology) -> String? {
        let actual = inForce(topology)
        guard actual != self else { return nil }
        let (name, value) = words
        let remedy =
            switch self {
            case .failover, .follow: "change it with `kiln \(name) \(value)`"
            case .clientHash: "`kiln clients` shows what the cluster has learned"
            case .placement, .withoutQuorum: "it cannot be changed"
            }
        return "--\(name) \(value) applies only to a new cluster, and this one has"
            + " \(actual.words.value): \(remedy)"
    }

    /// Returns the same option with the cluster's value.
    private func inForce(_ topology: Topology) -> Self {
        switch self {
        case .failover: .failover(isFast: topology.ring.failsOverFast)
        case .follow(let mode): .follow(topology.placement.mayFollow ? topology.followMode : mode)
        case .clientHash: .clientHash(topology.function)
        case .placement: .placement(topology.ring.kind)
        case .withoutQuorum: .withoutQuorum(servesStale: topology.ring.servesStale)
        }
    }

    private var words: (name: String, value: String) {
        switch self {
        case .failover(let isFast): ("failover", FailoverReport.word(isFast: isFast))
        case .follow(let mode): ("follow", "\(mode)")
        case .clientHash(let function): ("client-hash", "\(function)")
        case .placement(let kind): ("placement", "\(kind)")
        case .withoutQuorum(let isStale): ("without-quorum", isStale ? "serve-stale" : "refuse")
        }
    }
}
