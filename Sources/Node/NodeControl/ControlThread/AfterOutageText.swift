// The wording of `--after-outage` in replies, events and the log.
internal import ControlPlane
internal import Placement

/// Describes the setting and what it has cost.
enum AfterOutageText {
    /// The end of every event that costs clients items.
    private static let mark = " (see `kiln after-outage`)"

    static let guestEvent =
        "a near node has crashed: it hides older items from its own clients" + mark

    /// Describes the closing or reopening of an address.
    static func event(_ address: ClientAddress, _ setting: AfterOutage, hides: Bool) -> String {
        let moment = address.isOpen ? "takes clients again" : "no longer takes clients"
        let cost =
            switch setting {
            case .forget: ": discarded all items that clients may ask for there" + mark
            case .auto: ": discarded its items" + mark
            case .keep: hides ? ": it hides older items from its own clients" + mark : ""
            }
        return "\(address.member.name) \(moment)\(cost)"
    }

    /// Describes a step of the discarding that follows a stop of the majority.
    static func event(keysOf member: Member, isLast: Bool) -> String {
        "a majority of the nodes was down: discarded "
            + (isLast ? "all items without a backup" + mark : "the items of \(member.name)")
    }

    /// Returns true if an event says that items were hidden or discarded.
    static func isLoss(_ event: EventLog.Entry) -> Bool {
        event.kind == .flush && event.text.hasSuffix(mark)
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
        guard configuration.choosesAfterOutage, wanted != actual else { return nil }
        return "--after-outage chooses \(wanted.name) only for a new cluster, and this one has"
            + " \(actual.name): change it with `kiln after-outage \(wanted.name)`"
    }
}
