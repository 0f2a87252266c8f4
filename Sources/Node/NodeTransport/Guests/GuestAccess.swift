// What a guest's threads share about its connections to the cluster.
package import Placement
internal import Platform
package import Primitives
package import Synchronization
internal import TLS

/// A guest's identity, its credentials, and the state of its links.
package final class GuestAccess: Sendable {
    /// A link to an owner.
    struct Link {
        let owner: Member
        /// The link's target and the owner's answer, while it is open.
        var open: (target: GuestDialer.Target, welcome: GuestWelcome)?
        /// The node through which it was last opened, if that was in a tunnel.
        var entrance: String?
        /// The time since which it is closed, and the last failure at each address.
        var closedAt: Instant
        var failures: [String: String] = [:]
    }

    package let settings: GuestSettings
    package let greeting: GuestGreeting
    let clock: NodeClock
    let credentials: Mutex<GuestCredentials>
    let links = Mutex<[ObjectIdentifier: Link]>([:])
    /// The nodes that have answered at each of `--servers`; several show a balancer.
    let nodesAtServers = Mutex<[NodeAddress: Set<NodeID>]>([:])
    /// The time at which each owner last answered a renewal.
    private let answers = Mutex<[NodeID: Instant]>([:])
    /// The latest welcome, which has the account's rights.
    package let welcome = Mutex<GuestWelcome?>(nil)
    /// The reason why no table has come from `--servers`; empty if there is none.
    package let problem = Mutex("")
    /// The mistake in `--servers`, while the guest serves.
    package let serverListFault = Mutex<ServerListFault?>(nil)
    /// True once the guest has reached all owners, or has stopped waiting for the last ones.
    package let hasStarted = Atomic(false)
    /// The epoch before which the guest hides values; it is final before the first table.
    package let bound = Atomic<UInt64>(0)
    /// The last time that a node refused the login, or either side the other's certificate.
    let refusedAt = Mutex(Instant.distantPast)
    /// The number of times that the credentials have been read again.
    let reloads = Atomic(0)
    /// The state of the credentials' files at the last refusal.
    private let refusedFiles = Mutex<[FileStamp?]?>(nil)

    package init(_ settings: GuestSettings, name: String, _ clock: NodeClock) throws(NodeError) {
        self.settings = settings
        self.clock = clock
        let secret = SecureRandom.bytes(GuestGreeting.secretLength / 2).hexadecimal
        greeting = GuestGreeting(.requests, secret: secret, name: name)
        credentials = Mutex(try GuestCredentials(settings))
    }

    /// Reads the password and the certificates again, for the next connections.
    package func reload() throws(NodeError) {
        let next = try GuestCredentials(settings)
        credentials.withLock { $0 = next }
        reloads.wrappingAdd(1, ordering: .releasing)
    }

    /// Returns true while refusals go on, if the files may have changed since the last call.
    package func takeRefusal() -> Bool {
        let last = refusedAt.withLock { $0 }
        guard clock.now - last <= GuestDialer.refusalPauses.upperBound else { return false }
        let paths = [settings.passwordFile, settings.tls?.authorities, settings.tls?.certificate]
        let stamps = paths.map { $0.flatMap(FileStamp.init) }
        return refusedFiles.withLock { exchange(&$0, with: stamps) != stamps }
    }

    /// The expiry of `--client-cert`, in seconds since 1970.
    package var certificateExpiry: Int? { credentials.withLock { $0.tls?.expiry } }

    /// Records that an owner has answered a renewal, and forgets those that have fallen silent.
    package func noteAnswer(of owner: NodeID) {
        let now = clock.now
        answers.withLock { answers in
            answers[owner] = now
            for (other, time) in answers where now - time > .milliseconds(450) {
                answers[other] = nil
            }
        }
    }

    /// The owners that served at the last renewal that any of them answered.
    package var servingOwners: [NodeID] { answers.withLock { Array($0.keys) } }

    /// The welcomes of the links that are open.
    package var welcomes: [GuestWelcome] {
        links.withLock { $0.values.compactMap(\.open?.welcome) }
    }

    /// Returns the welcome of an open link to an address.
    package func welcome(ofLinkTo address: NodeAddress) -> GuestWelcome? {
        links.withLock { $0.values.filter { $0.entrance == nil } }.compactMap(\.open).first {
            $0.target.address == address
        }?
        .welcome
    }

    /// The owners that a link reaches through a tunnel, each as `OWNER through NODE`.
    package var tunnels: [String] {
        let open = links.withLock { $0.values.filter { $0.open != nil } }
        return Set(
            open.compactMap { link in link.entrance.map { "\(link.owner.name) through \($0)" } }
        )
        .sorted()
    }

    /// Returns the owners to which a link has been closed for `time`, with the addresses tried.
    package func unreachable(for time: Interval = .zero) -> [(owner: Member, text: String)] {
        let now = clock.now
        var texts: [NodeID: (owner: Member, text: String)] = [:]
        for link in links.withLock({ Array($0.values) })
        where link.open == nil && now - link.closedAt >= time {
            let tried = link.failures.map { "\($0.key): \($0.value)" }.sorted()
            let details = tried.isEmpty ? "" : " (\(tried.joined(separator: "; ")))"
            texts[link.owner.id] = (link.owner, link.owner.name + details)
        }
        return texts.values.sorted { $0.owner.name < $1.owner.name }
    }
}
