// The control thread's part in following the clients: it sends this node's samples to the leader
// and, on the leader, feeds the learner and submits what that proposes.
internal import ClientLearning
internal import ControlPlane
internal import Logging
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Raft
internal import Routing
internal import SWIM

/// One node's exchange of samples and reports with the leader.
final class ClientFollowing {
    /// The interval between samples.
    private static let period: Duration = .seconds(1)
    /// The interval at which the leader repeats its report while there is no traffic.
    private static let idlePeriod: Duration = .seconds(10)
    /// The minimum interval between two events about the clients' rule.
    private static let eventPause: Duration = .seconds(60)
    /// The maximum number of samples that wait for the learner; more are dropped.
    private static let sampleLimit = 1_024

    /// The leader's latest report; a blank one if the current leader has sent none.
    private(set) var report = ClientReport()

    private let times =
        UnsafeSwitches.active.contains(.followsQuickly) ? FollowTimes.quick : .init()
    private lazy var history = ClusterHistory(times)
    private var names: OwnNames?
    /// The leader and the epoch at the last sample.
    private var known: (leader: NodeID?, epoch: UInt64) = (nil, 0)
    private var nextSample = Instant(nanoseconds: .min)
    private var announced = (function: PositionFunction.xxh3, until: Instant(nanoseconds: .min))

    // The leader's state.
    private var learner: HashFinderThread?
    private var isLearning = false
    private var waiting: [(member: NodeID, sample: ClientSample)] = []
    private var nextIdleStep = Instant(nanoseconds: .min)
    /// The ticket of the proposal in flight.
    private var ticket: UInt64?

    /// Does whatever is due; called ten times a second, or once while the node rests.
    func tend(_ control: ControlThread) {
        if isLearning, let outcome = learner?.takeOutcome() { carryOut(outcome, control) }
        guard control.now >= nextSample else { return }
        nextSample = control.now.advanced(by: Self.period)
        guard let topology = control.instance.topology else { return }
        catchUp(with: topology, control)
        sendSample(topology, control)
        guard control.instance.isLeader, topology.followMode != .off, !isLearning else { return }
        let isDue = !report.traffic.isEmpty || learner != nil && control.now >= nextIdleStep
        if isDue || !waiting.isEmpty { learn(topology, control) }
    }

    /// Handles a message from another node.
    func receive(_ message: Message, _ bytes: [UInt8], _ control: ControlThread) {
        // A message of a later release that this one cannot read is skipped.
        guard message.cluster == control.instance.identity.cluster,
            let body = try? ClientMessage(protobuf: bytes)
        else { return }
        switch body {
        case .sample(let sample): add(sample, from: message.sender, control)
        case .report(let report): if message.sender == known.leader { adopt(report, control) }
        }
    }

    /// Logs the answer to this node's proposal, if it will never be accepted.
    func answered(_ ticket: UInt64, _ answer: Answer, _ control: ControlThread) {
        guard ticket == self.ticket else { return }
        self.ticket = nil
        // After any other refusal the policy proposes again, and the report gives the reason.
        guard answer == .unchanged(.impossible) else { return }
        control.log(
            "cannot follow the clients: the cluster has more than \(Topology.followedOwnerLimit)"
                + " owners, or its table would be too large", isWarning: true)
    }

    /// Ends the pause between crossings if the event is an operator's `kiln follow on`.
    func note(_ event: Event, _ control: ControlThread) {
        guard case .tableChanged(_, .followMode(.on)) = event else { return }
        // A crossing that has ended since the last sample would otherwise begin its pause later.
        if let topology = control.instance.topology { catchUp(with: topology, control) }
        history.allowCrossing()
    }

    /// Ends the learner's thread, if this node has one.
    func stop() {
        learner?.stop()
        (learner, isLearning, waiting, report) = (nil, false, [], ClientReport())
    }

    /// Returns the reason why the cluster would not adopt any proposal, if there is one.
    static func obstacle(_ topology: Topology) -> FollowState? {
        if topology.followMode == .off { return .off }
        if topology.crossing != nil { return .crossing }
        return topology.followMode == .on ? nil : .observing
    }

    private func catchUp(with topology: Topology, _ control: ControlThread) {
        let (leader, mode) = (control.instance.raft.leader, topology.followMode)
        if leader != known.leader || mode == .off { stop() }
        if topology.epoch != known.epoch {
            history.record(topology.members, topology.function, at: control.now)
            nextIdleStep = control.now
        }
        known = (leader, topology.epoch)
    }

    // MARK: Every node

    private func sendSample(_ topology: Topology, _ control: ControlThread) {
        // A single node has nothing to forward.
        let isWanted = topology.followMode != .off && topology.members.count > 1
        var sample = control.cluster.samples.take(nextQuota: isWanted ? report.quota : 0)
        guard isWanted, sample.keyRate > 0 || !sample.keys.isEmpty, let leader = known.leader
        else { return }
        sample.names = ownNames(control).all
        guard leader != control.instance.id else { return add(sample, from: leader, control) }
        send(ClientMessage.sample(sample).protobuf, to: leader, control)
    }

    private func ownNames(_ control: ControlThread) -> OwnNames {
        if let names { return names }
        let made = OwnNames(control.cluster.member, knownAs: control.cluster.configuration.knownAs)
        names = made
        do throws(NodeError) { try made.lookUp(control.node.listeners) } catch {
            control.log("cannot look up this node's names: \(error)", isWarning: true)
        }
        return made
    }

    private func send(_ bytes: [UInt8], to member: NodeID, _ control: ControlThread) {
        guard let known = control.instance.swim.member(member), known.status.isLive else { return }
        let message = Message(
            sender: control.instance.id, bootID: control.cluster.bootID,
            cluster: control.instance.identity.cluster, receiver: member, body: .clients(bytes))
        control.sendStream(message, to: known.metadata.peer)
    }

    /// Keeps the leader's report, and records an event if it names a new rule.
    private func adopt(_ report: ClientReport, _ control: ControlThread) {
        self.report = report
        let worthTelling: [FollowState] = [
            .confirming, .observing, .recentCrossing, .unbalanced,
        ]
        guard worthTelling.contains(report.state), report.function != announced.function,
            control.now >= announced.until, let topology = control.instance.topology,
            report.function != topology.function
        else { return }
        announced = (report.function, control.now.advanced(by: Self.eventPause))
        let text = ClientsAnswer(report, topology, control).event
        control.events.add(
            text, atUnixSeconds: control.node.clock.reading.unixSeconds, kind: .cluster)
        control.log(text, isWarning: false)
    }

    // MARK: The leader

    private func add(_ sample: ClientSample, from member: NodeID, _ control: ControlThread) {
        guard control.instance.isLeader, waiting.count < Self.sampleLimit else { return }
        waiting.append((member, sample))
    }

    private func learn(_ topology: Topology, _ control: ControlThread) {
        defer { waiting = [] }
        do throws(NodeError) {
            if learner == nil { learner = try HashFinderThread(times) }
        } catch {
            return control.log("cannot learn how clients hash: \(error)", isWarning: true)
        }
        (isLearning, nextIdleStep) = (true, control.now.advanced(by: Self.idlePeriod))
        learner?.start(.init(samples: waiting, cluster: view(topology, control), time: control.now))
    }

    private func view(_ topology: Topology, _ control: ControlThread) -> ClusterView {
        let overrides = control.instance.state.operatorOverrides
        let owners = topology.members.filter {
            $0.weight > 0 && !overrides.isDraining($0.id, bootID: $0.bootID)
        }
        var view = ClusterView(owners: owners.map { ClusterView.Owner($0.id, weight: $0.weight) })
        view.function = topology.crossing?.function ?? topology.function
        view.homes = topology.crossing?.homes ?? topology.homes
        view.forgotten = control.instance.state.forgotten + control.instance.state.addresses.retired
        view.routing = control.instance.state.addresses.routing
        view.hasSuspect = control.instance.swim.members.contains { known in
            known.status != .alive && owners.contains { $0.id == known.id }
        }
        view.obstacle = Self.obstacle(topology)
        history.complete(&view, at: control.now)
        return view
    }

    private func carryOut(_ outcome: ClientObserver.Outcome, _ control: ControlThread) {
        isLearning = false
        guard control.instance.isLeader, let topology = control.instance.topology else { return }
        adopt(outcome.report, control)
        let bytes = ClientMessage.report(outcome.report).protobuf
        for member in topology.members where member.id != control.instance.id {
            send(bytes, to: member.id, control)
        }
        // The learner repeats a verdict until the cluster has it.
        if let routing = outcome.routing, routing != control.instance.state.addresses.routing {
            control.submit(.clientRouting(routing))
        }
        guard let proposal = outcome.adoption else { return }
        let number = control.nextTicket
        (ticket, control.nextTicket) = (number, number + 1)
        control.step(.request(.follow(proposal.function, proposal.homes), ticket: number))
    }
}
