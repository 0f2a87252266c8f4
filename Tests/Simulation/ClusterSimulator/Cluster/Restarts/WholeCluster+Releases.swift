// Nodes of older releases. They run today's code but announce an older protocol version, so the
// observer checks that nothing reaches them that their release would not understand.

import Coherence
import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// Gives about half of the nodes one older release, most often the previous, in some seeds.
    mutating func assignReleases() {
        guard keeping.chance(permille: 300) else { return }
        let older = Array(PeerVersions.oldest..<PeerVersions.latest)
        let version = keeping.chance(permille: 400) ? older.last : keeping.pick(older)
        for node in nodes where keeping.chance(permille: 500) {
            node.protocolVersion = version ?? PeerVersions.latest
        }
    }

    /// Sometimes installs the newest release before a node restarts.
    mutating func upgrade(_ node: ClusterNode) {
        guard node.protocolVersion < PeerVersions.latest, node.machine.bootID > 1,
            keeping.chance(permille: 150)
        else { return }
        world.coverage.add(.upgrades)
        world.note("\(node.name) is upgraded from version \(node.protocolVersion)")
        node.protocolVersion = PeerVersions.latest
    }

    func settings(of node: ClusterNode) -> ControlPlaneInstance.Settings {
        var settings = settings
        settings.protocolVersion = node.protocolVersion
        settings.prefixFlushVersion = PeerVersions.prefixFlushes
        settings.heritageVersion = PeerVersions.heritage
        settings.outageAnswersVersion = PeerVersions.outageAnswers
        settings.clientHashingVersion = PeerVersions.clientHashing
        settings.restartVersion = PeerVersions.restartsInPlace
        return settings
    }

    /// Returns the version that a node chooses for a link from another node.
    mutating func negotiate(from caller: Int, to receiver: Int) -> UInt16? {
        let hello = PeerFrame(
            .hello, payloadCount: 0, identifier: UInt64(nodes[caller].protocolVersion), epoch: 0)
        let version = PeerVersions.common(with: hello, newest: nodes[receiver].protocolVersion)
        if version != PeerVersions.latest { world.coverage.add(.olderLinks) }
        return version
    }

    // MARK: Observing

    /// Returns a member of a table whose machine runs a release before `version`.
    private func member(of topology: Topology, before version: UInt16) -> ClusterNode? {
        nodes.first { $0.protocolVersion < version && topology.memberIndex(of: $0.id) != nil }
    }

    /// Checks that a frame uses only features that its receiver supports.
    mutating func judgeVersion(of frame: ClusterFrame) throws(Finding) {
        let receiver = nodes[frame.receiver.machine]
        guard receiver.protocolVersion < PeerVersions.latest else { return }
        let handOff = frame.handOffHeader
        if handOff != nil { world.coverage.add(.olderHandOffMessages) }
        let isNear =
            switch try? CoherenceMessage(protobuf: frame.payload).body {
            case .release: frame.header.kind == .coherence
            case .renewal(let renewal): renewal.isNear
            default: !frame.note.isEmpty
            }
        let features = [
            ("a message for a directory of holders", isNear, PeerVersions.holderDirectory),
            ("a short hand-off message", handOff?.isShort == true, PeerVersions.shortHandOffs),
            ("an unordered read", frame.header.kind == .unorderedRead, PeerVersions.unorderedReads),
            ("several reads in one frame", frame.lines.count > 1, PeerVersions.unorderedReads),
            ("a flush number", handOff?.knownFlush != nil, PeerVersions.prefixFlushes),
        ]
        for (name, isUsed, version) in features where isUsed && receiver.protocolVersion < version {
            throw Finding(
                "an older node is sent only what it understands",
                "\(receiver.name) of version \(receiver.protocolVersion) is sent \(name)")
        }
    }

    /// Checks that a new table names an heir only if all members derive the same table from that.
    mutating func judgeHeirs(in topology: Topology) throws(Finding) {
        guard topologies[topology.epoch] == nil, let previous = topologies[topology.epoch - 1]
        else { return }
        for heir in topology.members
        where heir.heirOf != 0 && !previous.lists(heir.id, bootID: heir.bootID) {
            if previous.members.contains(where: { $0.id == heir.id && $0.bootID != heir.heirOf }) {
                world.coverage.add(.wrongHeirs)
            }
            guard let older = member(of: previous, before: PeerVersions.heritage) else { continue }
            throw Finding(
                "no node inherits items next to an older member",
                "table \(topology.epoch) makes \(heir.name) an heir, and \(older.name) has version"
                    + " \(older.protocolVersion)")
        }
    }

    /// Returns true for a prefix flush that a member in the asked node's table would ignore.
    func mustRefuse(_ request: Request, at index: Int) -> Bool {
        guard case .flushPrefix = request, let topology = nodes[index].process?.control.topology
        else { return false }
        return member(of: topology, before: PeerVersions.prefixFlushes) != nil
    }

    /// Checks that a node has just refused a request.
    mutating func judgeRefusal(of ticket: UInt64, at index: Int) throws(Finding) {
        guard let last = steward.lastAnswer, last.ticket == ticket, case .refused = last.answer
        else {
            throw Finding(
                "no prefix is flushed next to an older member",
                "\(nodes[index].name) accepts request \(ticket)")
        }
        world.coverage.add(.flushesRefusedForOlder)
    }
}
