// A process's own part in `--after-outage`: it waits until its address has come back empty, and it
// tells the cluster about its clients.

import Placement
import Primitives
import SWIM

/// The state of this process's client address.
struct OwnAddress: Sendable {
    /// The least time between two proposals of one kind, so that no guest can use up the epochs.
    private static let proposalInterval = Duration.seconds(1)

    /// The leader's commit index at some time after the process started; nil until it has answered.
    var commitIndex: UInt64?
    /// The first epoch in which nothing was left to discard; nil until then.
    var epoch: UInt64?
    /// True once a client other than a guest or one of Kiln's tools has written here.
    var hasClients = false
    private var nextReport = Instant(nanoseconds: .min)
    private var nextGuestEpoch = Instant(nanoseconds: .min)

    /// Returns ``epoch``, or the node's current epoch if it is the first one.
    ///
    /// The table on disk may be too old to show the setting, so the process first has to catch up.
    func clearedEpoch(of node: ControlPlaneInstance) -> UInt64? {
        guard epoch == nil, let topology = node.topology else { return epoch }
        if topology.lists(node.id, bootID: node.identity.bootID) { return topology.epoch }
        guard let commitIndex, node.appliedIndex >= commitIndex else { return nil }
        return AddressWatch(node)?.reopened(by: node.swim.myself) == nil ? topology.epoch : nil
    }

    /// Returns the command that records this node's clients, if the cluster lacks that record.
    mutating func report(
        of process: SWIMInstance.Member, _ state: CoordinatorState, at now: Instant
    ) -> Command? {
        guard now >= nextReport, !state.addresses.withClients.contains(process.id),
            let topology = state.topology, let member = Member(process),
            // A node of 0.5.0 would skip the record, and still lack it after its upgrade in place.
            topology.members.allSatisfy({ $0.protocolVersion >= AddressBounds.guestVersion }),
            // These clients must not be taken for those of the previous process.
            state.addresses.predecessors(of: member, in: topology).isEmpty
        else { return nil }
        nextReport = now.advanced(by: Self.proposalInterval)
        return .directClients(at: process.id)
    }

    /// Returns the command that lets a guest's bound take effect, unless it has already.
    mutating func allow(guestBound bound: UInt64, in topology: Topology, at now: Instant)
        -> Command?
    {
        guard now >= nextGuestEpoch, topology.hidesAtGuests,
            bound > topology.addressBounds.guestLimit, bound <= topology.epoch + 1
        else { return nil }
        nextGuestEpoch = now.advanced(by: Self.proposalInterval)
        return .raiseGuestLimit
    }
}
