// Clusters in the middle of an upgrade. All nodes run today's code, and announce two versions.

import Coherence
import ControlPlane
import DataPlane
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// Gives about half of the nodes the previous release, in some seeds.
    mutating func assignReleases() {
        guard keeping.chance(permille: 300), !backups.isUsed, !options.usesGuests else { return }
        for node in nodes where keeping.chance(permille: 500) {
            node.protocolVersion = PeerVersions.oldest
        }
    }

    /// Sometimes installs the newest release before a node restarts.
    mutating func upgrade(_ node: ClusterNode) {
        guard node.protocolVersion < ClusterNode.upgradedVersion, node.machine.bootID > 1,
            keeping.chance(permille: 150)
        else { return }
        world.coverage.add(.upgrades)
        world.note("\(node.name) is upgraded from version \(node.protocolVersion)")
        node.protocolVersion = ClusterNode.upgradedVersion
    }

    func settings(of node: ClusterNode) -> ControlPlaneInstance.Settings {
        var settings = settings
        settings.protocolVersion = node.protocolVersion
        settings.release.oldestVersion = PeerVersions.oldest
        return settings
    }

    /// Returns the version that a node chooses for a link from another node.
    mutating func negotiate(from caller: Int, to receiver: Int) -> UInt16? {
        let hello = PeerFrame(
            .hello, payloadCount: 0, identifier: UInt64(nodes[caller].protocolVersion), epoch: 0)
        let version = PeerVersions.common(with: hello, newest: nodes[receiver].protocolVersion)
        if version != ClusterNode.upgradedVersion { world.coverage.add(.olderLinks) }
        return version
    }

    /// Counts the heirs that a new table admits although their predecessor was not the member.
    mutating func countWrongHeirs(in topology: Topology) {
        guard topologies[topology.epoch] == nil, let previous = topologies[topology.epoch - 1]
        else { return }
        for heir in topology.members
        where heir.heirOf != 0 && !previous.lists(heir.id, bootID: heir.bootID)
            && previous.members.contains(where: { $0.id == heir.id && $0.bootID != heir.heirOf })
        {
            world.coverage.add(.wrongHeirs)
        }
    }
}
