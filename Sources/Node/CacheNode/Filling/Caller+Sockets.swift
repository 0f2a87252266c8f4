// Names a client for the fill leases of its plain reads.
internal import Glibc
internal import NodeTransport
internal import Primitives

extension Caller {
    /// The scopes in which a process ID, and a loopback address, mean the same client.
    private static let processScope = scope(ofNamespace: "pid")
    private static let loopbackScope = scope(ofNamespace: "net")

    /// Names the client of a node's connection with this number.
    ///
    /// A client is the same process at every node, because a pool may connect to several. The
    /// programs of another PID namespace all have the process ID 0, and so count as one.
    init(of descriptor: Int32, at peer: PeerAddress, number: Int, on node: NodeID?) {
        let process =
            if peer.isUnix {
                Self.processScope.mixed(with: UInt64(SocketUser.process(farEndOf: descriptor) ?? 0))
            } else {
                peer.isLoopback ? Self.loopbackScope.mixed(with: peer.hostHash) : peer.hostHash
            }
        self.init(
            process: process, connection: (node?.value ?? 0) &+ UInt64(truncatingIfNeeded: number))
    }

    /// Identifies one of this node's namespaces among those of all machines.
    ///
    /// Without `/proc` all scopes are equal, and clients are then more often taken for one process.
    private static func scope(ofNamespace kind: String) -> KeyHash {
        var status = stat()
        let inode = stat("/proc/self/ns/\(kind)", &status) == 0 ? UInt64(status.st_ino) : 0
        return KeyHash(value: KeyHash(value: NodeClock.machineBootID).mixed(with: inode))
    }
}
