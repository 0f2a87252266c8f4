// Tries a node's security settings against the running members, before a restart commits to them.
internal import CLinux
internal import Glibc
package import Placement
internal import Primitives
internal import TLS

/// Greets other nodes once, to find out whether they accept this node's key and certificate.
package struct PeerProbe {
    /// The longest wait for the greetings; a member that takes longer counts as unreachable.
    private static let timeout: Duration = .seconds(2)

    private let name: String
    private let keyring: ClusterKeyring
    private let tls: PeerTLS?

    /// Prepares to greet as the node `name`.
    package init(name: String, keyring: ClusterKeyring, tls: PeerTLS?) {
        (self.name, self.keyring, self.tls) = (name, keyring, tls)
    }

    /// Throws if one of `members` answers, but cannot work with this node.
    ///
    /// A member without a name may be any node.
    ///
    /// - Returns: False if no member has answered.
    package func greet(_ members: [(name: String?, peer: NodeAddress)]) throws(NodeError) -> Bool {
        guard !members.isEmpty else { return false }
        var hasAnswer = false
        let epoll = epoll_create1(Int32(EPOLL_CLOEXEC))
        guard epoll >= 0 else { throw .system(call: "epoll_create1", code: errno) }
        defer { close(epoll) }
        let caller = PeerCaller(
            epoll: epoll, for: .control, bootID: 0, name: name, keyring: keyring, tls: tls,
            workspace: tls == nil ? nil : TLSWorkspace(), resolver: try Resolver(), cluster: { 0 })
        var links: [PeerConnection?] = members.indices.map {
            PeerConnection(caller, to: members[$0].peer, number: UInt64($0))
        }
        let clock = NodeClock()
        let end = clock.now.advanced(by: Self.timeout)
        defer { for link in links { _ = link?.reset("", at: end) } }
        while links.contains(where: { $0 != nil }), clock.now < end {
            for number in links.indices {
                guard let link = links[number], link.state == .down else { continue }
                do throws(PeerFailure) { try link.open(at: clock.now) } catch {
                    // Without a target, the host name is still being looked up.
                    if link.target != nil { links[number] = nil }
                    _ = link.reset(error.reason, at: end)
                }
            }
            var event = epoll_event()
            guard epoll_wait(epoll, &event, 1, 10) == 1 else { continue }
            let number = Int(kiln_epoll_data(&event))
            guard let link = links[number] else { continue }
            let (member, peer) = members[number]
            do throws(PeerFailure) {
                let progress = try link.handle(
                    kiln_epoll_events(&event), at: clock.now, asOneOf: { member.map { [$0] } ?? [] }
                )
                guard case .opened = progress else { continue }
                hasAnswer = true
            } catch {
                if error.isMismatch {
                    throw .cutOff(member: member ?? peer.text, reason: error.reason)
                }
            }
            _ = link.reset("", at: end)
            links[number] = nil
        }
        return hasAnswer
    }
}
