// The epoll instance of the guests' connections that no event loop serves.
internal import CLinux
internal import Glibc
internal import NodeTransport
internal import Placement
internal import TLS

/// Waits for the sockets of one thread.
final class GuestEvents {
    private static let eventLimit = 64

    let epoll: Int32
    private lazy var workspace = TLSWorkspace()

    /// Creates an instance that also watches the descriptor `wakeup`.
    init(wakeup: Int32? = nil) throws(NodeError) {
        epoll = epoll_create1(Int32(EPOLL_CLOEXEC))
        guard epoll >= 0 else { throw .system(call: "epoll_create1", code: errno) }
        if let wakeup, kiln_epoll_add(epoll, wakeup, EPOLLIN.rawValue, UInt64(wakeup)) != 0 {
            throw .system(call: "epoll_ctl", code: errno)
        }
    }

    deinit { close(epoll) }

    /// Returns the settings of connections to the cluster with the ID `id`, or with 0 to any.
    func caller(_ cluster: ClusterShared, id: @escaping () -> UInt64) -> PeerCaller {
        PeerCaller(
            epoll: epoll, for: .data, bootID: cluster.bootID, name: cluster.member.name,
            keyring: cluster.keyring, tls: nil,
            workspace: cluster.guest?.settings.tls == nil ? nil : workspace,
            resolver: cluster.resolver, cluster: id)
    }

    func wait(milliseconds: Int32) -> [(descriptor: Int32, events: UInt32)] {
        withUnsafeTemporaryAllocation(of: epoll_event.self, capacity: Self.eventLimit) { events in
            guard let first = events.baseAddress else { return [] }
            let count = epoll_wait(epoll, first, Int32(Self.eventLimit), milliseconds)
            return (0..<Int(max(0, count))).map {
                (
                    Int32(truncatingIfNeeded: kiln_epoll_data(first + $0)),
                    kiln_epoll_events(first + $0)
                )
            }
        }
    }
}
