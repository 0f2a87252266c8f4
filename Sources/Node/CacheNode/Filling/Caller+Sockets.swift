// Names a client for the fill leases of its plain reads.
internal import NodeTransport
internal import Primitives

extension Caller {
    /// Names the client of a node's connection with this number.
    ///
    /// An address is the same process at every node, because a pool may connect to several. The
    /// programs of another PID namespace all have the process ID 0, and so count as one.
    init(of descriptor: Int32, at peer: PeerAddress, number: Int, on node: NodeID?) {
        let node = KeyHash(value: node?.value ?? 0)
        let process =
            peer.isUnix
            ? node.mixed(with: UInt64(SocketUser.process(farEndOf: descriptor) ?? 0))
            : peer.hostHash
        self.init(process: process, connection: node.value &+ UInt64(truncatingIfNeeded: number))
    }
}
