// An owner's connections from guests: `kiln guest` makes one a link, which keeps its account.
internal import Coherence
internal import DataPlane
internal import HotKeys
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Synchronization

/// The terms on which a guest's link was accepted.
final class AcceptedGuest {
    var pass: GuestPass
    let greeting: GuestGreeting
    let welcome: GuestWelcome

    init(_ pass: GuestPass, _ greeting: GuestGreeting, _ welcome: GuestWelcome) {
        (self.pass, self.greeting, self.welcome) = (pass, greeting, welcome)
    }
}

extension LoopClients {
    /// The silence after which a link is closed; even an idle one sends something every 5 s.
    private static let guestTimeoutSeconds: UInt32 = 20

    /// Answers `kiln guest`; `isLast` is false if more input follows the command.
    mutating func greet(
        _ words: [String], _ connection: ConnectionPointer, isLast: Bool,
        _ router: inout ClusterRouter
    ) {
        guard let greeting = GuestGreeting(words: words), isLast,
            !router.hasOutstanding(connection), !connection.state.isBlocked,
            !connection.state.hasWritten
        else { return reply.bytes.append("CLIENT_ERROR kiln: guest is for near nodes\r\n") }
        let account = connection.state.access.account
        let welcome = shared.welcome(for: account, greeting)
        if let error = objection(to: greeting, account, router.table) {
            return reply.bytes.append(text: error.text)
        }
        reply.bytes.append("OK\r\n")
        PeerFrame(
            .welcome, identifier: UInt64(min(greeting.version, PeerVersions.newest)),
            epoch: router.epoch, deadline: shared.clock.now
        ).encode(with: welcome.protobuf, into: &reply.bytes)
        deliver(&router)
        guard greeting.purpose != .commands, !connection.state.isClosed else { return }
        PeerConnection.retryPromptly(connection.pointee.descriptor)
        if let owner = greeting.tunnelEnd { return passOn(connection, to: owner, &router) }
        var pass = GuestPass(isLeaseLink: greeting.purpose == .leases)
        let rights = Rights(rawValue: welcome.rights)
        (pass.mayRead, pass.mayCopy) = (rights.contains(.read), rights.contains(.near))
        (pass.keys, pass.bound) = (account?.keys ?? KeyScope(), greeting.bound)
        memory.addUnreadBytes(router.disconnect(&connection.pointee.routing))
        // A link's buffer does not count towards the clients' limit.
        noteInput(connection)
        memory.inputBytes -= connection.pointee.input.capacity
        connection.state.becomeLink()
        connection.pointee.node = greeting.id
        connection.pointee.guest = AcceptedGuest(pass, greeting, welcome)
        connection.pointee.routing = RoutedConnection(UInt(bitPattern: connection), isPeer: true)
        router.admit(greeting.id, pass, over: router.queue(of: connection))
        guard pass.isLeaseLink else { return }
        shared.cluster?.guests.addLink(
            of: GuestBook.Entry(
                greeting.id, machine(of: greeting, connection),
                account: account.map { percentEncoded($0.name) }))
    }

    /// Records a line that was refused for lack of a login, if it is a guest's greeting.
    func noteRefusedGuest(_ line: some Collection<UInt8>, _ connection: ConnectionPointer) {
        guard let greeting = GuestGreeting(line: line) else { return }
        shared.cluster?.guests.recordRefusal(
            of: greeting.id, machine(of: greeting, connection), at: now.instant)
    }

    private func machine(of greeting: GuestGreeting, _ connection: ConnectionPointer)
        -> GuestMachine
    {
        GuestMachine(name: greeting.name, address: connection.pointee.peer.hostText)
    }

    private func objection(
        to greeting: GuestGreeting, _ account: Account?, _ table: RoutingTable?
    ) -> ControlAnswer? {
        guard let cluster = shared.cluster else {
            return .refused(
                "a near node needs a cluster, if only of one: give this node --data-dir")
        }
        guard cluster.guest == nil else { return .refused("this is a near node itself") }
        guard greeting.version >= PeerVersions.oldest else {
            return .refused(
                "the near node's release is too old: upgrade it to Kiln"
                    + " \(PeerVersions.oldestRelease) first")
        }
        guard let table else { return .unavailable("this node has not joined a cluster yet") }
        guard table.topology.memberIndex(of: greeting.id) == nil else {
            return .refused("that ID is a member's")
        }
        if greeting.purpose == .tunnel { return objection(toTunnelTo: greeting.tunnelEnd, table) }
        let seesKeys = account.map { $0.keys.isAll || $0.rights.contains(.stats) } ?? true
        guard table.placement.hasRanges, !seesKeys else { return nil }
        return .refused("with range placement, the account of a near node needs the right stats")
    }

    /// Closes the links whose terms have changed, or whose guest has gone silent.
    mutating func reviewGuests(_ router: inout ClusterRouter) {
        guard router.hasGuests else { return }
        var hasNewKeys = false
        for connection in all {
            guard let guest = connection.pointee.guest else { continue }
            let (account, known) = (connection.state.access.account, guest.pass.keys)
            var welcome = shared.welcome(for: account, guest.greeting)
            if let keys = account?.keys, keys != known {
                guest.pass.keys = keys
                router.limit(router.queue(of: connection), to: keys)
                hasNewKeys =
                    hasNewKeys || keys.prefix != known.prefix
                    || !known.excluded.allSatisfy(keys.excluded.contains)
            }
            // Requests in flight must not fail because another account was added.
            if !guest.pass.isLeaseLink { welcome.keys.excluded = guest.welcome.keys.excluded }
            let isSilent = now.second > connection.state.lastActiveSecond + Self.guestTimeoutSeconds
            if isSilent || guest.welcome != welcome { close(connection, &router) }
        }
        // A guest's table hides the prefixes of keys that it may now use.
        if hasNewKeys { shared.cluster?.post(.request(ControlRequest(.newEpoch, loop: nil))) }
        closeGuestsHoldingInput(&router)
    }

    /// Closes the links with the largest unfinished frames until the rest fit in the loop's share.
    private mutating func closeGuestsHoldingInput(_ router: inout ClusterRouter) {
        var room = max(memory.share, 16 * shared.configuration.requestLimitBytes)
        let holding = all.filter { $0.pointee.guest != nil && $0.pointee.input.count > 0 }
        for link in holding.sorted(by: { $0.pointee.input.capacity < $1.pointee.input.capacity }) {
            room -= link.pointee.input.capacity
            if room < 0 { giveUp(link, "near nodes hold too many unfinished requests", &router) }
        }
    }

    /// On a guest, applies the current rights of its account to all its clients.
    mutating func reviewGuestAccount() {
        guard let welcome = shared.cluster?.guest?.welcome.withLock({ $0 }) else { return }
        let rights = Rights(rawValue: welcome.rights)
        let isLimited = !welcome.keys.isAll || !rights.isSuperset(of: .onItems)
        let known = encryption.guestAccount
        guard isLimited ? known?.rights != rights || known?.keys != welcome.keys : known != nil
        else { return }
        let account = Account(
            name: [], secret: .plain(code: []), rights: rights, keys: welcome.keys)
        encryption.guestAccount = isLimited ? account : nil
        for connection in all { connection.state.limit(to: encryption.guestAccount) }
    }
}

extension NodeShared {
    fileprivate func welcome(for account: Account?, _ greeting: GuestGreeting) -> GuestWelcome {
        var welcome = GuestWelcome.blank
        guard let cluster else { return welcome }
        welcome.cluster = cluster.clusterID.load(ordering: .acquiring)
        welcome.node = cluster.member.id
        welcome.rights = (account?.rights ?? .usual).rawValue
        welcome.keys = account?.keys ?? KeyScope()
        if greeting.version < PeerVersions.callers { welcome.keys.excluded = [] }
        if greeting.version < PeerVersions.nearSettings {
            // The previous release reads the settings of every link, and only a short welcome.
            welcome.settings = live.clients.current
            welcome.settings.fillRules = []
        } else if greeting.purpose == .leases {
            // A change then closes only this link, and no request in flight fails.
            welcome.settings = live.clients.current
        }
        return welcome
    }
}
