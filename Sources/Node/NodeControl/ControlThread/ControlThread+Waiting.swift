// Log lines that explain why a newly started node is not serving yet.
internal import ControlPlane
internal import Logging
internal import NodeTransport
internal import Placement
internal import Primitives
internal import SWIM
internal import Synchronization

/// Rate-limits the log lines of a node that is waiting to serve.
struct StartReport {
    /// The delay before the first warning; a restarted node normally serves within two seconds.
    static let initialDelay: Duration = .seconds(3)
    /// The interval at which an unchanged cause is logged again.
    private static let longestPause: Duration = .seconds(60)

    /// True once the node has started serving.
    var isOver = false
    /// The earliest times at which a new cause and the current cause may be logged.
    private var nextNews: Instant
    private var nextReminder: Instant
    private var pause: Duration = .seconds(1)
    private var lastCause = ""
    /// True if an outgoing link turned out to connect to this node itself.
    var meetsItself = false

    init(at now: Instant) {
        nextNews = now.advanced(by: Self.initialDelay)
        nextReminder = nextNews
    }

    /// Returns true if the reason for waiting should be logged now; it backs off, as reasons can
    /// flap.
    mutating func shouldLog(_ cause: String, at now: Instant) -> Bool {
        guard now >= nextNews, cause != lastCause || now >= nextReminder else { return false }
        lastCause = cause
        nextNews = now.advanced(by: pause)
        nextReminder = now.advanced(by: Self.longestPause)
        pause = min(pause * 2, Self.longestPause)
        return true
    }

    /// Returns true if enough time has passed to log another cause.
    func mayTell(at now: Instant) -> Bool { now >= nextNews }
}

extension ControlThread {
    /// Logs that the node is serving, or what it is waiting for.
    func reportStart() {
        guard !start.isOver, cluster.isAnnounced.load(ordering: .acquiring) else { return }
        guard now >= instance.lease.end else {
            start.isOver = true
            return node.beginServing()
        }
        guard start.mayTell(at: now), !isEnding else { return }
        let cause = waitingCause
        guard start.shouldLog(cause, at: now) else { return }
        node.logger.warning("waiting for a cluster: \(cause)")
    }

    /// The condition that keeps this node from serving.
    var waitingCause: String {
        if instance.topology != nil { return voterCount.whyNothingIsServed }
        let others = instance.swim.members.count { $0.status == .alive && !$0.metadata.isNear }
        let expected = cluster.configuration.bootstrapExpect
        let present = others + 1
        if instance.identity.cluster == 0, others > 0, expected > present {
            return "--bootstrap-expect requires \(expected) nodes; only \(present) are up"
        }
        if others > 0 { return "\(others) members respond, but have not admitted this node yet" }
        return WaitingCause(
            join: cluster.configuration.join, own: cluster.member.peer,
            isAdvertised: cluster.configuration.advertise != nil, meetsItself: start.meetsItself,
            links: outgoing.values.map {
                WaitingCause.Link(
                    address: $0.address.text, isOpen: $0.state == .open, failure: $0.lastFailure)
            }
        ).text
    }
}

/// The reason why a starting node cannot find other nodes.
struct WaitingCause {
    /// A connection to an address of `--join`.
    struct Link {
        var address: String
        var isOpen = false
        /// The reason for the link's last failure; empty if it has never failed.
        var failure = ""
    }

    /// The addresses of `--join`.
    var join: [NodeAddress]
    /// This node's advertised peer address.
    var own: NodeAddress
    /// True if `own` comes from `--advertise`.
    var isAdvertised = false
    var meetsItself = false
    var links: [Link] = []

    /// The most likely cause and its remedy.
    var text: String {
        let others = join.filter { $0 != own }
        if !join.isEmpty, others.isEmpty {
            return "--join has only \(own.text), the address of this node itself"
                + (isAdvertised ? " (set by --advertise)" : "")
                + ": list the other nodes' peer addresses"
        }
        let failures = links.filter { !$0.isOpen && !$0.failure.isEmpty }
            .map { "\($0.address): \($0.failure)" }.sorted()
        if meetsItself, links.allSatisfy(\.isOpen) {
            return "--join leads back to this node itself: list the other nodes' peer addresses"
        }
        if let open = links.first(where: \.isOpen), failures.isEmpty {
            return "\(open.address) answers, but cannot reach this node at \(own.text), which is"
                + " its advertised address: check --advertise and --peer-listen"
        }
        guard failures.isEmpty else { return failures.joined(separator: "; ") }
        return "none of the --join addresses has answered yet"
    }
}
