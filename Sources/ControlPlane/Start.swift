// The ways in which a node gets a cluster (the rules of starting).

public import Placement
public import SWIM

/// The way in which a node gets into a cluster.
public enum Start: Equatable, Sendable {
    /// It founds one, alone, where its disk holds none.
    case found(RingSettings)
    /// It joins the cluster that one of these belongs to, however long that takes.
    case join([SWIMInstance.Address])
    /// So many nodes that know each other found one together, once; later ones join it.
    case expect(Int, [SWIMInstance.Address], RingSettings)
}

extension SWIMInstance.Metadata {
    /// Describes a node to membership.
    init(_ member: Member, _ settings: ControlPlaneInstance.Settings, _ start: Start) {
        self.init(
            name: member.name, peer: SWIMInstance.Address(member.peer.text),
            client: SWIMInstance.Address(member.client.text),
            http: SWIMInstance.Address(member.http?.text ?? ""), zone: member.zone,
            weight: UInt32(member.weight))
        protocolVersion = settings.protocolVersion
        isNear = member.isNear
        heirOf = member.heirOf
        if case .join = start { onlyJoins = true }
    }
}

extension Member {
    /// Reads a member of the table from what membership knows; nil if that makes no sense.
    init?(_ known: SWIMInstance.Member) {
        let facts = known.metadata
        guard let client = NodeAddress(text: facts.client.text),
            let peer = NodeAddress(text: facts.peer.text), Member.id(ofName: facts.name) == known.id
        else { return nil }
        self.init(
            name: facts.name, incarnation: known.life, weight: Int(facts.weight),
            zone: facts.zone, client: client, peer: peer, http: NodeAddress(text: facts.http.text))
        isNear = facts.isNear
        heirOf = facts.heirOf
        protocolVersion = facts.protocolVersion
    }
}
