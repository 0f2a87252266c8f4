// The wording of `--after-outage` in replies, events and the log.
internal import ControlPlane
internal import Placement

/// Describes the setting and what it has cost.
enum AfterOutageText {
    /// Describes the discarding of an address's items.
    static func event(_ address: ClientAddress, _ setting: AfterOutage) -> String {
        let moment = address.isOpen ? "takes clients again" : "no longer takes clients"
        let items = setting == .forget ? "all items that clients may ask for there" : "its items"
        return "\(address.member.name) \(moment): discarded \(items) (after-outage \(setting.name))"
    }

    /// Describes a new verdict on how clients connect.
    static func event(_ routing: ClientRouting) -> String {
        switch routing {
        case .byKey: "clients use a server list: each key arrives at one address"
        case .anyNode: "clients ask any node for a key, as behind a balancer"
        case .mixed: "some keys arrive at one address each, and others at any"
        case .unknown: "it is not known how clients connect"
        }
    }

    /// Says why a member's stop would cost items, and how to keep them.
    static func cost(of member: Member, _ topology: Topology) -> String {
        guard topology.ring.afterOutage == .auto, !topology.homeArcs(of: member.id).isEmpty else {
            return "the cluster discards what clients may ask for there; see `kiln after-outage`"
        }
        return "the cluster discards what clients ask for there; take it off their server list, and"
            + " wait until `kiln clients` says that keys are where the clients ask for them"
    }

    /// Returns a warning if a node's options ask for another setting than its cluster has.
    static func warning(_ configuration: ClusterConfiguration, _ actual: AfterOutage) -> String? {
        let wanted = configuration.ring.afterOutage
        guard let option = configuration.afterOutageOption, wanted != actual else { return nil }
        return "\(option) chooses after-outage \(wanted.name) only for a new cluster, and this one"
            + " has \(actual.name): change it with `kiln after-outage \(wanted.name)`"
    }
}
