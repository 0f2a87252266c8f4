// A guest's links through another owner: the simulator's version of `PeerTraffic+Tunnels`.
import Primitives
import Routing

extension WholeCluster {
    /// Opens a closed link through the process that `node` runs.
    mutating func tunnel(_ link: ClusterLink, through node: NodeID, _ loop: ClusterLoop) {
        guard link.state != .open, !link.isBlocked,
            let entrance = nodes.first(where: { $0.id == node })?.process?.loops[0].address
        else { return }
        open(link, loop.address, through: entrance)
    }

    /// Returns the delay of a message on a link, given that of one hop; nil if it is lost.
    mutating func travel(
        _ link: ClusterLink, from sender: Int, to receiver: Int,
        hop: (inout WholeCluster, Int, Int) -> Int64?
    ) -> Int64? {
        guard let entrance = link.entrance else { return hop(&self, sender, receiver) }
        guard process(entrance) != nil, let first = hop(&self, sender, entrance.machine),
            let second = hop(&self, entrance.machine, receiver)
        else { return nil }
        return max(first, nodes[entrance.machine].machine.pausedUntil - world.now) + second
    }

    /// Tells a guest's routers of the tunnels whose direct way works again.
    mutating func tryDirectWays(of process: ClusterProcess) {
        for loop in process.loops where !loop.isBusy {
            let own = loop.address.machine
            for link in loop.links
            where link.triesDirect && world.network[from: own, to: link.receiver].cuts == 0
                && world.network[from: link.receiver, to: own].cuts == 0
            {
                link.triesDirect = false
                loop.router.leaveTunnel(link.number)
                wake(loop.address, after: 1_000)
            }
        }
    }

    /// Checks that an owner vouches for a member only if it has heard it since the question.
    func judgeReach(in bytes: [UInt8], to peer: ClusterPeer, _ loop: ClusterLoop) throws(Finding) {
        // A link that has just been heard may have been replaced by one that is not open yet.
        guard !peer.questions.isEmpty else { return }
        var rest = bytes[...]
        while let header = PeerFrame(taking: &rest) {
            rest = rest.dropFirst(header.payloadCount)
            guard header.kind == .reach, case let member = NodeID(header.identifier),
                let asked = peer.questions.removeValue(forKey: member),
                case let links = loop.links.filter({ $0.member == member }),
                !links.isEmpty,
                links.allSatisfy({ $0.state == .open && max($0.heardAt, $0.openedAt) < asked })
            else { continue }
            throw Finding(
                "a tunnel goes through a node that hears its owner",
                "m\(loop.address.machine) has not heard m\(links[0].receiver)")
        }
    }
}
