// Finds out which user of this machine is at the other end of a connection.
internal import CLinux
internal import Glibc

/// The user who opened a connection from this machine.
package struct SocketUser: Equatable, Sendable {
    /// The user's numeric ID.
    package let id: UInt32

    /// True for root and for the user that this process runs as.
    package var isPrivileged: Bool { id == 0 || id == geteuid() }

    /// Asks the kernel; nil if the peer is on another machine or the kernel does not answer.
    package init?(farEndOf descriptor: Int32) {
        let peer = PeerAddress(farEndOf: descriptor)
        guard peer.isOfThisMachine else { return nil }
        let found =
            peer.isUnix
            ? Self.credentials(of: descriptor)?.user
            : Self.owner(ofSocketAt: peer, to: PeerAddress(nearEndOf: descriptor))
        guard let found else { return nil }
        id = found
    }

    /// Returns the ID of the process that has connected to a Unix socket.
    package static func process(farEndOf descriptor: Int32) -> UInt32? {
        credentials(of: descriptor)?.process
    }

    private static func credentials(of descriptor: Int32) -> (process: UInt32, user: UInt32)? {
        // `struct ucred` has the process, the user and the group.
        var credentials: [UInt32] = [0, 0, 0]
        var length = socklen_t(12)
        let failure = getsockopt(descriptor, SOL_SOCKET, SO_PEERCRED, &credentials, &length)
        return failure == 0 ? (credentials[0], credentials[1]) : nil
    }

    /// `NETLINK_SOCK_DIAG` and `SOCK_DIAG_BY_FAMILY`.
    private static let (diagnosis, byFamily): (Int32, UInt16) = (4, 20)
    /// The TCP state of a listening socket.
    private static let listening: UInt8 = 10

    /// Looks up one TCP socket with sock_diag(7), which takes constant time.
    private static func owner(ofSocketAt local: PeerAddress, to remote: PeerAddress) -> UInt32? {
        let type = Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)
        let kernel = socket(AF_NETLINK, type, diagnosis)
        guard kernel >= 0 else { return nil }
        defer { close(kernel) }
        let request = request(local, remote)
        var reply = [UInt8](repeating: 0, count: 1_024)
        // The reply is a header of 16 bytes and an `inet_diag_msg` of 72.
        guard send(kernel, request, request.count, 0) == request.count,
            recv(kernel, &reply, reply.count, 0) >= 88
        else { return nil }
        return reply.withUnsafeBytes { bytes in
            // The lookup falls back to a listener, and a closed socket has inode 0 and user 0.
            guard bytes.loadUnaligned(fromByteOffset: 4, as: UInt16.self) == byFamily,
                bytes[17] != listening,
                bytes.loadUnaligned(fromByteOffset: 84, as: UInt32.self) != 0
            else { return nil }
            return bytes.loadUnaligned(fromByteOffset: 80, as: UInt32.self)
        }
    }

    /// Encodes an `nlmsghdr` and an `inet_diag_req_v2`.
    private static func request(_ local: PeerAddress, _ remote: PeerAddress) -> [UInt8] {
        let family = local.hostText.contains(":") ? AF_INET6 : AF_INET
        var request = [UInt8](repeating: 0, count: 72)
        request.withUnsafeMutableBytes { bytes in
            bytes.storeBytes(of: UInt32(bytes.count), as: UInt32.self)
            bytes.storeBytes(of: byFamily, toByteOffset: 4, as: UInt16.self)
            // NLM_F_REQUEST
            bytes.storeBytes(of: 1, toByteOffset: 6, as: UInt16.self)
            (bytes[16], bytes[17]) = (UInt8(family), UInt8(IPPROTO_TCP))
            bytes.storeBytes(of: local.port.bigEndian, toByteOffset: 24, as: UInt16.self)
            bytes.storeBytes(of: remote.port.bigEndian, toByteOffset: 26, as: UInt16.self)
            inet_pton(family, local.hostText, bytes.baseAddress?.advanced(by: 28))
            inet_pton(family, remote.hostText, bytes.baseAddress?.advanced(by: 44))
            // INET_DIAG_NOCOOKIE
            bytes.storeBytes(of: .max, toByteOffset: 64, as: UInt64.self)
        }
        return request
    }
}
