// Says whether clients can read stale values at an address that was down, for `kiln clients`, the
// dashboard and the metrics.
internal import ClientLearning
internal import ControlPlane
internal import Placement
internal import Routing

/// A way in which clients may read stale values after an outage.
package enum StaleRisk: Equatable, Sendable {
    /// Clients have a server list, and the cluster keeps all items.
    case keptItems
    /// Clients have a server list, and backed-up keys are never discarded.
    case backups
    /// Clients may fail over, and their hash is not followed.
    case failover
}

/// The protection of clients that drop their writes while an address is down.
struct OutageProtection {
    /// The warning for clients with a server list in a cluster that keeps all items.
    static let keepWarning =
        "clients with a server list may read stale values after an outage: see `kiln after-outage`"

    /// The cluster's verdict on how its clients connect.
    let routing: ClientRouting
    private let report: ClientReport
    private let topology: Topology

    init(_ topology: Topology, _ control: ControlThread) {
        (routing, report) = (control.instance.state.addresses.routing, control.following.report)
        self.topology = topology
    }

    /// The reason why keys are unprotected; nil if none is known to be.
    var warning: String? {
        let hasRule = !report.function.rules.isEmpty || !topology.function.rules.isEmpty
        let isKeeping = topology.ring.afterOutage == .keep
        return isKeeping && (hasRule || routing == .byKey) ? Self.keepWarning : nil
    }

    /// The most serious risk; nil if none is known.
    var risk: StaleRisk? {
        if warning != nil { return .keptItems }
        if routing == .byKey || topology.placement.clientsChooseNode,
            !topology.ring.backups.prefixes.isEmpty
        {
            return .backups
        }
        return note == nil ? nil : .failover
    }

    /// Advice for clients that fail over, if only their own address protects them.
    var note: String? {
        guard topology.ring.afterOutage == .auto, routing == .byKey, topology.homes == .none else {
            return nil
        }
        return "clients that fail over can read old values while their address is down, because"
            + " their hash is not followed; `kiln after-outage forget` prevents that"
    }
}
