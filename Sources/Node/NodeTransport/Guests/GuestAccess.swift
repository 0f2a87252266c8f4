// What a guest's threads share about its connections to the cluster.
package import Placement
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
    /// True once the links to all owners have been open at the same time.
    package let hasReachedAll = Atomic(false)

    package init(_ settings: GuestSettings, name: String, _ clock: NodeClock) throws(NodeError) {
        self.settings = settings
        self.clock = clock
        let secret = GuestGreeting.hexadecimal(SecureRandom.bytes(GuestGreeting.secretLength / 2))
        greeting = GuestGreeting(.requests, secret: secret, name: name)
        credentials = Mutex(try GuestCredentials(settings))
    }

    /// Reads the password and the certificates again, for the next connections.
    package func reload() throws(NodeError) {
        let next = try GuestCredentials(settings)
        credentials.withLock { $0 = next }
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
