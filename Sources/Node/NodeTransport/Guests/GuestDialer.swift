// The part of an outgoing connection that differs for a guest: where it goes, and its greeting.
//
// A link tries its owner's advertised address, and then each of `--servers`. It stays open only if
// the welcome names that owner, which covers forwarded ports, headless services and balancers.
internal import MemcacheProtocol
package import Placement
package import Primitives
internal import Synchronization
internal import TLS

/// Chooses the address of each attempt to connect, and logs in.
package final class GuestDialer {
    /// An address, and the name that the certificate there must have.
    struct Target: Equatable, Sendable {
        let address: NodeAddress
        let name: String
    }

    private enum Stage { case probing, loggingIn, refused, greeting }

    /// The attempts in a row at an address that has worked, and at a balancer.
    private static let (knownAttempts, balancerAttempts) = (12, 64)
    /// The pause after a refusal, which doubles, because each attempt costs the owner a handshake.
    static let refusalPauses = Interval.milliseconds(20)...Interval.seconds(10)

    /// The refusals since the last success.
    private struct Refusals {
        var pause = Interval.zero
        /// True if the latest attempt was refused.
        var isLatest = false
        /// The value of ``GuestAccess/reloads`` when that attempt began.
        var reloads = 0
    }

    private let access: GuestAccess
    private let purpose: GuestGreeting.Purpose
    private let owner: NodeID?
    private var targets: [Target] = []
    private var stage = Stage.greeting
    /// The failed attempts at the first target, and whether it has ever worked.
    private var (attempts, hasWorked) = (0, false)
    /// True if the current attempt has reached another node.
    private var isMisdirected = false
    /// The welcome of the open connection.
    package private(set) var welcome: GuestWelcome?
    /// True if the last attempt has connected, perhaps to the owner, and failed in its greeting.
    var wasGreeting = false
    /// True if that greeting has failed for lack of an answer.
    var hasTimedOut = false
    /// The owner to which this connection opens a tunnel.
    private var tunnelEnd: NodeID?
    /// The node through which the current attempt goes, or nil if it is direct.
    package private(set) var entrance: String?
    /// The names that the owner's certificate may have, the likeliest first, for use in a tunnel.
    private var names: [String] = []
    private var ownerName = ""
    private var refusals = Refusals()

    /// Prepares a link to one of the `members`.
    package init(
        _ access: GuestAccess, _ purpose: GuestGreeting.Purpose, to owner: Member,
        among members: [Member]
    ) {
        (self.access, self.purpose, self.owner) = (access, purpose, owner.id)
        let servers = access.settings.servers
        targets = [Target(address: owner.client, name: owner.client.host)]
        // The certificate may have only the name by which clients know the cluster.
        if access.settings.tls != nil, !servers.contains(where: { $0.host == owner.client.host }) {
            targets.append(Target(address: owner.client, name: servers[0].host))
        }
        targets += servers.filter { server in !members.contains { $0.client == server } }
            .map { Target(address: $0, name: $0.host) }
        ownerName = owner.name
        for target in targets where !names.contains(target.name) { names.append(target.name) }
        let link = GuestAccess.Link(owner: owner, closedAt: access.clock.now)
        let key = ObjectIdentifier(self)
        access.links.withLock { $0[key] = link }
    }

    /// Prepares a connection to whichever node answers at `server`, or else at a working address.
    package init(_ access: GuestAccess, _ purpose: GuestGreeting.Purpose, at server: NodeAddress?) {
        (self.access, self.purpose, owner) = (access, purpose, nil)
        let serving = access.servingOwners
        let working = access.links.withLock { $0.values.filter { $0.entrance == nil } }
            .compactMap(\.open).filter { serving.contains($0.welcome.node) }.map(\.target)
            .shuffled()
        let given = (server.map { [$0] } ?? access.settings.servers).map {
            Target(address: $0, name: $0.host)
        }
        targets = server == nil ? working + given : given
        // A remembered member's certificate, too, may have only the cluster's name.
        if let server, usesTLS, !access.settings.servers.contains(server) {
            targets.append(Target(address: server, name: access.settings.servers[0].host))
        }
    }

    /// Prepares a second connection to the owner of a link, which only greets it or opens a tunnel.
    package init(like link: GuestDialer, tunnelTo end: NodeID? = nil) {
        (access, purpose, owner) = (link.access, end == nil ? .commands : .tunnel, link.owner)
        (targets, ownerName, tunnelEnd) = (link.targets, link.ownerName, end)
    }

    deinit {
        let key = ObjectIdentifier(self)
        access.links.withLock { $0[key] = nil }
    }

    /// The address of the current attempt.
    package var address: NodeAddress { targets[0].address }
    var usesTLS: Bool { access.settings.tls != nil }

    func makeSession(_ workspace: TLSWorkspace) -> TLSStream? {
        access.credentials.withLock { $0.tls }.flatMap {
            TLSStream($0, workspace, server: entrance == nil ? targets[0].name : names[0])
        }
    }

    // MARK: Refusals

    /// The least time until the next attempt.
    var pause: Interval { refusals.isLatest ? refusals.pause : .zero }

    /// True if the credentials that were refused have been replaced, which ends the pause.
    var hasNewCredentials: Bool {
        refusals.isLatest && refusals.reloads != access.reloads.load(ordering: .acquiring)
    }

    func beginAttempt() {
        if hasNewCredentials { refusals.pause = .zero }
        (refusals.isLatest, refusals.reloads) = (false, access.reloads.load(ordering: .acquiring))
        stage = .probing
    }

    /// Lengthens the pause, and makes the guest check whether its credentials have been replaced.
    func noteRefusal() {
        let (pauses, now) = (Self.refusalPauses, access.clock.now)
        refusals.pause = min(max(refusals.pause * 2, pauses.lowerBound), pauses.upperBound)
        refusals.isLatest = true
        access.refusedAt.withLock { $0 = now }
    }

    // MARK: Tunnels

    package var opensTunnel: Bool { tunnelEnd != nil }

    /// Makes the current attempt one through the tunnel that `other` has opened.
    func enter(_ other: GuestDialer?) { entrance = other?.ownerName }

    /// Makes the next attempt go where `other` has just reached the same owner.
    package func follow(_ other: GuestDialer) {
        (targets, attempts, hasWorked) = (other.targets, 0, true)
    }

    /// Records that `other` could not open a tunnel.
    package func noteFailure(_ reason: String, through other: GuestDialer) {
        let key = ObjectIdentifier(self)
        access.links.withLock { $0[key]?.failures["through \(other.ownerName)"] = reason }
    }

    // MARK: The greeting

    /// Returns the first command; a node without accounts would store a login as an item.
    func begin() -> [UInt8] {
        guard access.settings.account != nil else { return greet() }
        stage = .probing
        return Array(TextLogin.probe.utf8)
    }

    private func greet() -> [UInt8] {
        stage = .greeting
        var greeting = access.greeting
        greeting.purpose = purpose
        greeting.tunnelEnd = tunnelEnd
        greeting.bound = access.bound.load(ordering: .acquiring)
        return Array(greeting.line.utf8)
    }

    /// Returns the command that follows a reply, or nil if the welcome comes next.
    func answer(_ reply: String) throws(PeerFailure) -> [UInt8]? {
        switch (stage, reply) {
        case (.probing, TextLogin.demand):
            stage = .loggingIn
            let login = access.credentials.withLock { $0.login } ?? []
            return Array("set login 0 0 \(login.count)\r\n".utf8) + login + "\r\n".utf8
        case (.probing, _) where reply.hasPrefix("VERSION "), (.loggingIn, "STORED"): return greet()
        case (.greeting, "OK"): return nil
        case (.greeting, TextLogin.demand):
            noteRefusal()
            throw PeerFailure(mismatch: "it needs a login: give --account and --password-file")
        case (.loggingIn, _) where reply.hasPrefix("CLIENT_ERROR"):
            noteRefusal()
            defer { stage = .refused }
            return greet()
        case (.refused, _): throw loginRefusal
        case (_, "ERROR"): throw PeerFailure(mismatch: "it is not a Kiln node")
        default:
            let text = String(reply.filter { $0.isASCII && $0 >= " " }.prefix(200))
            let reason = "it answers: \(text)"
            throw reply.hasPrefix("CLIENT_ERROR")
                ? PeerFailure(mismatch: reason) : PeerFailure(reason)
        }
    }

    /// Checks that a welcome comes from the right node of `cluster`; 0 stands for any cluster.
    func accept(_ payload: UnsafeRawBufferPointer, in cluster: UInt64) throws(PeerFailure) {
        guard let welcome = try? GuestWelcome(protobuf: Array(payload)) else {
            throw PeerFailure("its welcome is malformed")
        }
        guard cluster == 0 || welcome.cluster == cluster else {
            throw PeerFailure("it belongs to another cluster")
        }
        let (key, target) = (ObjectIdentifier(self), targets[0])
        if entrance == nil, access.settings.servers.contains(address) {
            access.nodesAtServers.withLock { nodes in
                guard nodes[target.address, default: []].count < 2 else { return }
                nodes[target.address, default: []].insert(welcome.node)
            }
        }
        isMisdirected = owner != nil && owner != welcome.node
        guard !isMisdirected else { throw PeerFailure("another node answers there") }
        (self.welcome, attempts, hasWorked) = (welcome, 0, true)
        refusals.pause = .zero
        // A search for the table may reach another cluster, with other rights.
        if owner != nil || purpose == .commands { access.welcome.withLock { $0 = welcome } }
        if entrance == nil { names = [target.name] + names.filter { $0 != target.name } }
        access.links.withLock { [entrance] links in
            links[key]?.open = (target, welcome)
            links[key]?.entrance = entrance
            links[key]?.failures = [:]
        }
    }

    private var loginRefusal: PeerFailure {
        let hasMarks = access.credentials.withLock { $0.hasMarks }
        let hint = hasMarks ? ", which begins or ends with a space or is in quotation marks" : ""
        return PeerFailure(mismatch: "it refuses the account or its password\(hint)")
    }

    /// Returns the likely cause of a connection that ends during the greeting.
    func explain(_ failure: PeerFailure) -> PeerFailure {
        guard stage != .refused else { return loginRefusal }
        return usesTLS
            ? failure
            : PeerFailure("\(failure.reason); give its client port, and --ca-file if it uses TLS")
    }

    /// Records a failure and chooses the next address; returns true if that needs no pause.
    func fail(_ reason: String, at now: Instant) -> Bool {
        let (key, address, entrance) = (ObjectIdentifier(self), address, self.entrance.take())
        access.links.withLock { links in
            if links[key]?.open.take() != nil { links[key]?.closedAt = now }
            links[key]?.failures[entrance.map { "through \($0)" } ?? address.text] = reason
        }
        guard entrance == nil else {
            if welcome == nil { names.append(names.removeFirst()) }
            (welcome, isMisdirected, wasGreeting) = (nil, false, false)
            return false
        }
        let isBalancer = access.nodesAtServers.withLock { $0[address]?.count == 2 }
        let usual = hasWorked ? Self.knownAttempts : isMisdirected ? 2 : 1
        let isUnlucky = isMisdirected && isBalancer
        if isMisdirected { wasGreeting = false }
        (welcome, isMisdirected) = (nil, false)
        attempts += 1
        guard attempts >= (isUnlucky ? Self.balancerAttempts : usual) else {
            return isUnlucky && attempts <= Self.balancerAttempts / 2
        }
        (attempts, hasWorked) = (0, false)
        targets.append(targets.removeFirst())
        return false
    }
}
