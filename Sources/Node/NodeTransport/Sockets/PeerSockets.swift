// The sockets on a node's peer port: UDP for gossip and TCP for everything else.
internal import CLinux
internal import Glibc
internal import Platform

/// A UDP socket and its address family.
package struct DatagramSocket {
    package let descriptor: Int32
    package let family: Int32
}

/// A node's sockets for its peers.
package struct PeerSockets {
    package private(set) var listeners: [Listener]
    package private(set) var datagrams: [DatagramSocket] = []
    /// True if the node's settings allow nodes without a cluster key on these sockets.
    package var mayBeKeyless = false

    /// The port shared by the TCP and UDP sockets.
    package var port: Int { listeners.first?.port ?? 0 }

    /// Opens `address`; port 0 picks a port that is free for both TCP and UDP.
    package init(_ address: ListenAddress, port: Int, _ opening: Opening) throws(NodeError) {
        var attempts = port == 0 ? 16 : 1
        while true {
            attempts -= 1
            listeners = try Listener.openTCP(address.host, port: port, opening)
            if opening.backlog == nil { return }
            do throws(NodeError) {
                for listener in listeners {
                    let inherited = opening.inherited?.datagram(of: listener)
                    datagrams.append(try Self.openDatagram(listener, inherited))
                }
                return
            } catch {
                for descriptor in listeners.map(\.descriptor) + datagrams.map(\.descriptor) {
                    close(descriptor)
                }
                datagrams = []
                guard attempts > 0 else { throw error }
            }
        }
    }

    /// Opens a UDP socket on the same address as a TCP listener, unless one is `inherited`.
    private static func openDatagram(
        _ listener: Listener, _ inherited: Int32?
    ) throws(NodeError) -> DatagramSocket {
        var address = SocketAddress()
        let known = address.withMutablePointer { getsockname(listener.descriptor, $0, $1) }
        guard known == 0 else { throw .system(call: "getsockname", code: errno) }
        if let inherited { return DatagramSocket(descriptor: inherited, family: address.family) }
        let type = Int32(SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
        let descriptor = socket(address.family, type, 0)
        guard descriptor >= 0 else { throw .system(call: "socket", code: errno) }
        if address.family == AF_INET6 {
            var one: Int32 = 1
            setsockopt(descriptor, Int32(IPPROTO_IPV6), IPV6_V6ONLY, &one, 4)
        }
        guard address.withPointer({ bind(descriptor, $0, $1) }) == 0 else {
            let code = errno
            close(descriptor)
            throw .cannotListen(address: "\(listener.name):\(listener.port) (UDP)", code: code)
        }
        return DatagramSocket(descriptor: descriptor, family: address.family)
    }

    /// True if all sockets are reachable only from this machine.
    package var areLoopback: Bool {
        listeners.allSatisfy(\.isLocal)
    }
}
