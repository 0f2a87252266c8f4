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
    /// `auto` cannot tell how clients connect; the reason is the end of a sentence.
    case unknownClients(String)
    /// `auto` has only just begun to learn how clients connect.
    case learning
    /// The cluster keeps all items, and cannot tell whether clients have a server list.
    case undecided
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
    /// The number of different keys that health checks may ask for.
    private static let probedKeys = 3
    private static let tooFewKeys = " from the keys so far"
    /// The time after which learning is overdue; it normally takes 10 to 20 seconds.
    static let learningTime = Duration.seconds(30)

    /// The cluster's verdict on how its clients connect.
    let routing: ClientRouting
    private let report: ClientReport
    private let topology: Topology
    private let control: ControlThread

    init(_ topology: Topology, _ control: ControlThread) {
        (routing, report) = (control.instance.state.addresses.routing, control.following.report)
        (self.topology, self.control) = (topology, control)
    }

    /// The reason why keys may be unprotected, with the setting to choose; nil if none is.
    var warning: String? {
        let hasRule = !report.function.rules.isEmpty || !topology.function.rules.isEmpty
        return switch topology.ring.afterOutage {
        case .forget: nil
        case .keep: hasRule || routing == .byKey ? Self.keepWarning : nil
        case .auto:
            doubt.map {
                "Kiln cannot tell how clients connect\($0); if they have a server list, run"
                    + " `kiln after-outage forget`, or they may read stale values after an outage;"
                    + " if none has, run `kiln after-outage keep`"
            }
        }
    }

    /// True if `auto` only needs more traffic to tell how clients connect.
    var isLearning: Bool { topology.ring.afterOutage == .auto && doubt == Self.tooFewKeys }

    /// The most serious risk; nil if none is known.
    var risk: StaleRisk? {
        let isKeeping = topology.ring.afterOutage == .keep
        if warning != nil { return isKeeping ? .keptItems : doubt.map(StaleRisk.unknownClients) }
        if routing == .byKey || topology.placement.clientsChooseNode,
            !topology.ring.backups.prefixes.isEmpty
        {
            return .backups
        }
        if isKeeping && doubt != nil { return .undecided }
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

    /// The reason why `auto` does not know which keys to protect, as the end of a sentence.
    private var doubt: String? {
        guard routing != .byKey, !topology.placement.clientsComputeOwners,
            topology.members.count > 1
        else { return nil }
        if topology.followMode == .off { return ", because it samples no keys" }
        if report.state == .oneNode { return ", because they ask one node only" }
        if routing == .mixed { return ", because only some keys keep to one address" }
        // No keys are kept during an outage.
        let hasClients =
            report.state == .outage ? !report.traffic.isEmpty : report.sampledKeys > Self.probedKeys
        guard routing == .unknown, hasClients else { return nil }
        return Self.tooFewKeys
    }
}
