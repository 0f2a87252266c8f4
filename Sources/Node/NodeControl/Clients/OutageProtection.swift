// Says whether clients can read stale values at an address that was down, for `kiln clients`, the
// dashboard and the metrics.
internal import ClientLearning
internal import ControlPlane
internal import Placement

/// The protection of clients that drop their writes while an address is down.
struct OutageProtection: Equatable {
    /// The warning for clients with a server list in a cluster that keeps all items.
    static let keepWarning =
        "clients with a server list may read stale values after an outage: see `kiln after-outage`"

    /// The cluster's verdict on how its clients connect.
    let routing: ClientRouting
    /// The reason why keys may be unprotected, with the setting to choose; nil if none is.
    let warning: String?

    init(_ report: ClientReport, _ topology: Topology, routing: ClientRouting) {
        self.routing = routing
        let hasRule = !report.function.rules.isEmpty || !topology.function.rules.isEmpty
        warning =
            switch topology.ring.afterOutage {
            case .forget: nil
            case .keep: hasRule || routing == .byKey ? Self.keepWarning : nil
            case .auto:
                Self.doubt(report, topology, routing).map {
                    "\($0); if clients have a server list, run `kiln after-outage forget`, or they"
                        + " may read stale values after an outage; if none has, run"
                        + " `kiln after-outage keep`"
                }
            }
    }

    init(_ topology: Topology, _ control: ControlThread) {
        self.init(
            control.following.report, topology, routing: control.instance.state.addresses.routing)
    }

    /// Returns the reason why `auto` cannot tell which keys to protect, if it cannot.
    private static func doubt(
        _ report: ClientReport, _ topology: Topology, _ routing: ClientRouting
    ) -> String? {
        guard routing != .byKey, !topology.placement.clientsComputeOwners,
            topology.members.count(where: { !$0.isNear }) > 1
        else { return nil }
        let cannotTell = "Kiln cannot tell how clients connect"
        if topology.followMode == .off { return "\(cannotTell), because it samples no keys" }
        if report.state == .oneNode { return "\(cannotTell), because they ask one node only" }
        if routing == .mixed { return "\(cannotTell): only some keys keep to one address" }
        let hasClients = report.sampledKeys > 0 || !report.traffic.isEmpty
        return routing == .unknown && hasClients ? "\(cannotTell) yet" : nil
    }
}
