// The ways in which a node founds or joins a cluster.

public import Placement
public import SWIM

/// The way in which a node gets into a cluster.
public enum Start: Equatable, Sendable {
    /// Found a one-node cluster, unless the disk already records a cluster.
    case found(RingSettings)
    /// Join the cluster of one of these seeds, retrying indefinitely.
    case join([SWIMInstance.Address])
    /// Found a cluster once this many nodes see each other; later nodes join it.
    case expect(Int, [SWIMInstance.Address], RingSettings)
}

extension SWIMInstance.Metadata {
    /// Creates a node's SWIM metadata.
    init(_ member: Member, _ settings: ControlPlaneInstance.Settings, _ start: Start) {
        self.init(
            name: member.name, peer: SWIMInstance.Address(member.peer.text),
            client: SWIMInstance.Address(member.client.text),
            http: SWIMInstance.Address(member.http?.text ?? ""), zone: member.zone,
            weight: UInt32(member.weight))
        protocolVersion = settings.protocolVersion
        release = settings.release.number
        isNear = member.isNear
        heirOf = member.heirOf
        if case .join = start { onlyJoins = true }
    }
}

extension Member {
    /// Creates a table member from SWIM's metadata; nil if that is invalid.
    init?(_ known: SWIMInstance.Member) {
        let facts = known.metadata
        guard let client = NodeAddress(text: facts.client.text),
            let peer = NodeAddress(text: facts.peer.text), Member.id(ofName: facts.name) == known.id
        else { return nil }
        self.init(
            name: facts.name, bootID: known.bootID, weight: Int(facts.weight),
            zone: facts.zone, client: client, peer: peer, http: NodeAddress(text: facts.http.text))
        isNear = facts.isNear
        heirOf = facts.heirOf
        protocolVersion = facts.protocolVersion
    }
}
