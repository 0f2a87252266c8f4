// A loop's links to other nodes: handshakes, failures, and the frames sent at the end of a turn.

import ControlPlane
import MemcacheProtocol
import Placement
import Primitives
import Routing
import SWIM

extension WholeCluster {
    /// Creates and opens a link that a loop's router has requested.
    mutating func connect(_ number: Int, _ loop: ClusterLoop) {
        guard let (member, output) = loop.router.end(ofLink: number),
            let receiver = machine(at: SWIMInstance.Address(member.peer.text))
        else { return }
        let link = ClusterLink(number: number, member: member.id, receiver: receiver, output)
        link.guest = pass(for: number, of: loop)
        while loop.slots.count <= number { loop.slots.append(nil) }
        loop.slots[number] = link
        open(link, loop.address)
    }

    /// Forgets a link whose member has left.
    func disconnect(_ number: Int, _ loop: ClusterLoop) {
        loop.slots[number]?.state = .down
        loop.slots[number]?.connection += 1
        loop.slots[number] = nil
    }

    /// Drops links to a member's previous process, whose kernel has closed them.
    mutating func closeLinksToPreviousProcesses(_ loop: ClusterLoop) throws(Finding) {
        guard let topology = loop.gate?.table.topology else { return }
        for member in topology.members {
            let links = loop.links.filter { $0.member == member.id }
            for link in links.prefix(loop.host.isGuest ? 2 : 1)
            where link.state == .open && link.receiverBootID < member.bootID {
                try drop(link, loop)
            }
        }
    }

    /// Begins an attempt to open a link.
    mutating func open(
        _ link: ClusterLink, _ owner: LoopAddress, through entrance: LoopAddress? = nil
    ) {
        (link.entrance, link.triesDirect) = (entrance, false)
        link.connection += 1
        link.lostWriteEnds = 0
        link.state = .greeting
        let event = LinkEvent(
            owner: owner, link: link, connection: link.connection, kind: .hello)
        if let delay = delivery(link, from: owner.machine, to: link.receiver) {
            world.schedule(.link(event), after: delay)
        }
        retry(link, owner)
    }

    private mutating func retry(_ link: ClusterLink, _ owner: LoopAddress) {
        world.schedule(
            .link(LinkEvent(owner: owner, link: link, connection: link.connection, kind: .due)),
            after: delays.within(50_000_000...ClusterLink.greetingPatience))
    }

    /// Returns the delay of a message that is never retransmitted, or nil if it is lost.
    private mutating func delivery(_ link: ClusterLink, from sender: Int, to receiver: Int)
        -> Int64?
    {
        travel(link, from: sender, to: receiver) { $0.delivery(from: $1, to: $2) }
    }

    private mutating func delivery(from sender: Int, to receiver: Int) -> Int64? {
        guard sender != receiver else { return delays.within(10_000...100_000) }
        switch world.network.fate(from: sender, to: receiver, at: world.now) {
        case .cut, .dropped: return nil
        case .delivered(let delay), .doubled(let delay, _): return delay
        }
    }

    mutating func handle(_ event: LinkEvent, _ action: ClusterAction) throws(Finding) {
        let link = event.link
        guard let process = process(event.owner), link.connection == event.connection else {
            return
        }
        if case .hello = event.kind { return greet(event, action) }
        guard !postpone(action, for: event.owner.machine) else { return }
        let loop = process.loops[event.owner.loop]
        // A loop receives no events in the middle of a turn.
        guard !loop.isBusy else {
            return world.schedule(action, after: max(loop.resumesAt - world.now, 1_000_000))
        }
        switch event.kind {
        case .due where link.isBlocked: retry(link, event.owner)
        case .due:
            if link.state != .open { open(link, event.owner) }
        case .welcome(let clock, let bootID, let receiverLoop, let version):
            guard link.state == .greeting else { return }
            link.state = .open
            link.receiverBootID = bootID
            link.receiverLoop = receiverLoop
            link.version = version
            link.openedAt = world.now
            link.lastArrival = world.now
            link.lastReturn = world.now
            link.leaps = nodes[event.owner.machine].leaps
            loop.router.linkOpened(
                link.number, clock: clock, heardAt: self.clock(of: event.owner.machine),
                isTunnel: link.entrance != nil, version: version)
            if link.entrance != nil { world.coverage.add(.tunnelsOpened) }
            try carryOut(loop)
        case .closed:
            try drop(link, loop)
            tellClosed(link, event.owner)
        case .hello: break
        }
        // Requests may have been waiting for this link.
        wake(event.owner, after: 1_000)
        try check(loop)
    }

    /// Answers a greeting at the receiving node.
    private mutating func greet(_ event: LinkEvent, _ action: ClusterAction) {
        let receiver = event.link.receiver
        guard let process = nodes[receiver].process, !postpone(action, for: receiver),
            nodes[receiver].id == event.link.member,
            let version = negotiate(from: event.owner.machine, to: receiver),
            let delay = delivery(event.link, from: receiver, to: event.owner.machine)
        else { return }
        var answer = event
        answer.kind = .welcome(
            clock: clock(of: receiver), bootID: process.bootID,
            loop: delays.below(Self.loopsPerNode), version: version)
        world.schedule(.link(answer), after: delay)
    }

    /// Closes a link and schedules a reconnect.
    mutating func drop(_ link: ClusterLink, _ loop: ClusterLoop) throws(Finding) {
        let owner = loop.address
        world.coverage.add(.linksDropped)
        world.note("m\(owner.machine).\(owner.loop) drops its link to m\(link.receiver)")
        link.state = .down
        link.connection += 1
        link.lostWriteEnds = 0
        link.output.bytes.removeAll()
        retry(link, owner)
        loop.router.linkClosed(link.number)
        try carryOut(loop)
    }

    /// Closes some of a node's links, and keeps them closed until the caller unblocks them.
    ///
    /// The control planes can still reach each other, so this alone removes no member.
    mutating func blockLinks(
        of index: Int, where isChosen: (ClusterLink) -> Bool
    ) throws(Finding) -> [ClusterLink] {
        var blocked: [ClusterLink] = []
        for loop in nodes[index].process?.loops ?? [] {
            // A loop receives no events in the middle of a turn.
            try run(atMost: Self.drillPatience) { _ in !loop.isBusy }
            for link in loop.links where isChosen(link) {
                link.isBlocked = true
                blocked.append(link)
                try drop(link, loop)
            }
            wake(loop.address, after: 1_000)
        }
        return blocked
    }

    /// Notifies the control plane that a link to a member has failed.
    mutating func tellClosed(_ link: ClusterLink, _ owner: LoopAddress) {
        world.schedule(
            .linkClosed(machine: owner.machine, bootID: owner.bootID, link.member),
            after: delays.within(10_000...1_000_000))
    }

    /// Resets the connection of a frame whose receiving process no longer exists.
    mutating func refuseConnection(_ frame: ClusterFrame) {
        guard
            let delay = delivery(frame.link, from: frame.receiver.machine, to: frame.sender.machine)
        else {
            return
        }
        world.schedule(
            .link(
                LinkEvent(
                    owner: frame.sender, link: frame.link, connection: frame.connection,
                    kind: .closed)),
            after: delay)
    }

    /// Returns the delay of a message on an open link.
    ///
    /// The kernel retransmits lost packets, so a message may arrive long after its timeout.
    private mutating func passage(_ link: ClusterLink, from sender: Int, to receiver: Int) -> Int64?
    {
        travel(link, from: sender, to: receiver) { $0.passage(from: $1, to: $2) }
    }

    private mutating func passage(from sender: Int, to receiver: Int) -> Int64? {
        guard sender != receiver else { return delays.within(10_000...100_000) }
        switch world.network.fate(from: sender, to: receiver, at: world.now) {
        case .delivered(let delay), .doubled(let delay, _): return delay
        case .dropped: return delays.within(200_000_000...1_500_000_000)
        // The drill that cuts a guest off measures how soon it gives up a link that is really dead.
        case .cut where isAtPeace && max(sender, receiver) >= options.nodes: return nil
        case .cut:
            return delays.chance(permille: 500) ? nil : delays.within(200_000_000...3_000_000_000)
        }
    }

    // MARK: Bytes

    /// Sends the frames buffered in this turn.
    mutating func sendFrames(of loop: ClusterLoop) throws(Finding) {
        for link in loop.links where link.state == .open && link.output.unsent > 0 {
            let bytes = Array(link.output.bytes.unsafeBytes)
            link.output.removeAll()
            var rest = bytes[...]
            while link.state == .open, let header = PeerFrame(taking: &rest) {
                let payload = Array(rest.prefix(header.payloadCount))
                rest = rest.dropFirst(header.payloadCount)
                try send(header, payload, over: link, loop)
            }
        }
    }

    private mutating func send(
        _ header: PeerFrame, _ payload: [UInt8], over link: ClusterLink, _ loop: ClusterLoop
    ) throws(Finding) {
        let (address, node) = (loop.address, nodes[loop.address.machine])
        var givenUpAt = world.now
        var operations: [ClusterOperation] = []
        let isStream = header.kind == .handOff || header.kind == .backup
        if header.kind.isRequest,
            let request = loop.router.request(header.identifier, over: link.number)
        {
            let left = request.deadline.nanoseconds - clock(of: address.machine).nanoseconds
            givenUpAt += node.machine.clock.trueDuration(ofLocal: max(1, left))
            let text = Array(payload[header.noteCount...])
            operations =
                request.connection == .nobody
                ? [try ownRequest(text, of: address.machine)]
                : try self.operations(in: text, request.connection, request.slot, loop)
        } else if header.kind == .request {
            world.coverage.add(.timeQuestions)
        }
        guard let delay = passage(link, from: address.machine, to: link.receiver) else {
            if operations.contains(where: { !$0.isPlainRead }) { link.lostWriteEnds = givenUpAt }
            guard isStream else { return }
            // On a stream, everything after a lost message is lost too, so drop the link.
            world.coverage.add(.handOffsBegunAgain)
            return try drop(link, loop)
        }
        // A stream delivers no command behind a lost write, whose timeout then closes the link.
        guard operations.isEmpty || world.now >= link.lostWriteEnds else { return }
        let frame = ClusterFrame(
            header, payload, operations, link, from: address, node.id, givenUpAt: givenUpAt,
            isMistimed: link.leaps != node.leaps)
        if header.kind == .handOff, holdsBack(frame) { return }
        if header.kind == .backup, try postpones(backup: frame, loop) { return }
        link.lastArrival = max(world.now + delay, link.lastArrival)
        if header.kind == .handOff { releaseStragglers(before: frame) }
        world.coverage.add(.forwards)
        if operations.count > 1 {
            world.coverage.add(frame.lines.count > 1 ? .readsJoined : .framesOfSeveralKeys)
        }
        if !operations.isEmpty {
            world.note(
                "m\(address.machine).\(address.loop) asks m\(link.receiver).\(link.receiverLoop): "
                    + operations.map(\.brief).joined(separator: "; "))
        }
        world.schedule(.frame(frame), after: link.lastArrival - world.now)
    }

    /// Returns the observer's operations for the commands in a request.
    private func operations(
        in payload: [UInt8], _ number: ConnectionNumber, _ first: Int, _ loop: ClusterLoop
    ) throws(Finding) -> [ClusterOperation] {
        guard case .client(let connection)? = loop.ends[number] else { return [] }
        let lines = payload.split(separator: 10)
        var slot = first
        var known = connection.asked[slot] ?? []
        guard payload.starts(with: "get".utf8) else {
            guard let said = known.first(where: { $0.forwarded.bytes == payload }) else {
                throw Finding(
                    "frames say what their clients said", String(decoding: payload, as: UTF8.self))
            }
            return [said]
        }
        var operations: [ClusterOperation] = []
        for line in lines {
            for word in line.dropLast().split(separator: 32).dropFirst() {
                if known.isEmpty {
                    slot += 1
                    known = connection.asked[slot] ?? []
                }
                guard let place = known.firstIndex(where: { keys[$0.key][...] == word }) else {
                    throw Finding(
                        "frames say what their clients said",
                        String(decoding: payload, as: UTF8.self))
                }
                operations.append(known.remove(at: place))
            }
        }
        return operations
    }

    /// Sends answer frames back to the requesting member.
    mutating func send(_ bytes: [UInt8], to peer: ClusterPeer, _ address: LoopAddress) {
        guard let delay = passage(peer.link, from: address.machine, to: peer.sender.machine) else {
            return lose(bytes, of: peer)
        }
        let arrival = max(world.now + delay, peer.link.lastReturn)
        if peer.connection == peer.link.connection { peer.link.lastReturn = arrival }
        world.schedule(.answer(ClusterAnswer(bytes, over: peer)), after: arrival - world.now)
    }

    /// Loses answer frames, and resets the connection if a stream's answer is among them.
    ///
    /// A request times out by itself. A stream relies on TCP, which loses nothing while it is open.
    private mutating func lose(_ bytes: [UInt8], of peer: ClusterPeer) {
        var (rest, isStream) = (bytes[...], false)
        while let header = PeerFrame(taking: &rest) {
            if header.kind == .handOff || header.kind == .backup { isStream = true }
            rest = rest.dropFirst(header.payloadCount)
        }
        guard isStream, peer.connection == peer.link.connection else { return }
        let reset = max(world.now, peer.link.lastReturn) + 1
        peer.link.lastReturn = reset + 1
        let event = LinkEvent(
            owner: peer.sender, link: peer.link, connection: peer.connection, kind: .closed)
        world.schedule(.link(event), after: reset - world.now)
    }
}

extension PeerFrame {
    /// Parses a header and removes it from the front of `bytes`.
    init?(taking bytes: inout ArraySlice<UInt8>) {
        guard bytes.count >= Self.headerBytes,
            let header = bytes.withUnsafeBytes({ $0.baseAddress.flatMap { PeerFrame(at: $0) } })
        else { return nil }
        self = header
        bytes = bytes.dropFirst(Self.headerBytes)
    }
}
