// The IP addresses of members that advertise DNS names. Each member gossips its own, and the leader
// commits them, so that all nodes give clients the same list with the same version.

import Placement
import Primitives
import SWIM

extension ControlPlaneInstance {
    /// Gossips the IP address at which clients reach this node.
    mutating func tell(_ clientIP: String, at now: Instant, _ effects: inout [Effect]) {
        var metadata = swim.myself.metadata
        metadata.clientIP = clientIP
        // With very long names, the address may not fit in the metadata.
        guard (try? metadata.validate()) != nil else { return }
        stepSWIM(.metadataChanged(metadata), at: now, &effects)
    }

    /// Returns a command to update the members' IP addresses, if the gossiped addresses differ from
    /// those in the routing table.
    func newAddresses(_ topology: Topology) -> Command? {
        guard
            !topology.reportedAddresses.isEmpty || swim.myself.tellsAddress
                || swim.members.contains(where: \.tellsAddress)
        else { return nil }
        var former: [NodeID: ReportedAddress] = [:]
        for told in topology.reportedAddresses { former[told.member] = told }
        let addresses = topology.members.map { member in
            let known = member.id == id ? swim.myself : swim.member(member.id)
            var address = known?.bootID == member.bootID ? known?.metadata.clientIP ?? "" : ""
            // Gossip may not have brought the address yet, for example to a restarted leader.
            if address.isEmpty, let told = former[member.id], told.bootID == member.bootID {
                address = told.address
            }
            return ReportedAddress(member: member.id, bootID: member.bootID, address: address)
        }
        return addresses == topology.reportedAddresses ? nil : .tell(addresses)
    }
}

extension SWIMInstance.Member {
    fileprivate var tellsAddress: Bool { !metadata.clientIP.isEmpty }
}
