// Carries out the control plane's effects.
internal import ControlPlane
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Placement
internal import Platform
internal import Primitives
internal import Raft
internal import SWIM
internal import Synchronization

extension ControlThread {
    func carryOut(_ effects: [ControlPlaneInstance.Effect]) {
        for effect in effects { carryOut(effect) }
    }

    private func carryOut(_ effect: ControlPlaneInstance.Effect) {
        switch effect {
        case .persist(let persistence):
            disk?.add(.persist(persistence))
            if instance.isDiskSlow || instance.raft.leader == nil {
                disk?.postponeRehearsal(at: now)
            }
        case .probeDisk: disk?.rehearse(at: now)
        case .remember(let identity):
            cluster.clusterID.store(identity.cluster, ordering: .releasing)
            disk?.add(.remember(identity))
        case .sendDatagram(let message, let address): sendDatagram(message, to: address)
        case .sendStream(let message, let address): sendStream(message, to: address)
        case .install(let news):
            cluster.restart.note(news.topology.ring.afterOutage)
            cluster.restart.note(instance.state.addresses, of: instance.id)
            if let next = tables.add(news) { installOnLoops(next) }
        case .leaseChanged(let lease): cluster.setLease(lease)
        case .suspicionChanged(let id, let isSuspect):
            for loop in 0..<node.loopCount { node.send(.suspect(id, isSuspect), loop: loop) }
        case .pinsChanged(let pins):
            cluster.pins.withLock { $0 = pins }
            node.noteWork()
        case .answered(let ticket, let answer): complete(ticket, answer)
        case .happened(let event, let time):
            note(event, time)
            node.noteWork()
        case .restart(let step):
            if case .stopped = step { cluster.restart.events.withLock { $0 = eventsToPass } }
            if cluster.restart.carryOut(step, on: node) { isEnding = true }
        case .left: isEnding = true
        case .stop(let reason): stop(reason)
        }
    }

    private func stop(_ reason: StopReason) {
        switch reason {
        case .nameTaken(let address):
            let error = NodeError.nameTaken(name: cluster.member.name, address: address.text)
            node.logger.critical("\(error)")
            exit(error.exitCode)
        case .forgotten:
            node.logger.critical(
                """
                `kiln forget` has removed this node from its cluster: to add the machine as a new \
                node, empty its data directory and start it again
                """)
            exit(78)
        case .unreadableEntry(let index):
            node.logger.critical(
                """
                entry \(index) of the cluster's log is from a newer release: run the release that \
                the other nodes run
                """)
            exit(78)
        }
    }

    /// Returns a member's name, or its ID if the name is no longer known.
    func name(of id: NodeID) -> String {
        if id == instance.id { return cluster.member.name }
        if let known = memberNames[id] { return known }
        if let known = instance.swim.member(id) { return known.metadata.name }
        if let topology = instance.topology, let index = topology.memberIndex(of: id) {
            return topology.members[index].name
        }
        // A stopped voter is in neither gossip nor the table after a restart.
        let removed = instance.state.addresses.entries.first { $0.member.id == id }
        return removed?.member.name ?? id.description
    }

    func hexadecimal(_ number: UInt64) -> String { String(number, radix: 16) }
}

// MARK: Datagrams

// Gossip and short leases over UDP, with one sealed message per datagram.

extension ControlThread {
    /// The maximum datagrams read per iteration, so that links and clients are not starved.
    private static let datagramsPerTurn = 256
    /// The maximum datagram size.
    private static let datagramBytes = 2_048

    func receiveDatagrams(_ descriptor: Int32) {
        var buffer = [UInt8](repeating: 0, count: Self.datagramBytes)
        for _ in 0..<Self.datagramsPerTurn {
            var sender = SocketAddress()
            let count = buffer.withUnsafeMutableBytes { bytes in
                sender.withMutablePointer { address, length in
                    recvfrom(descriptor, bytes.baseAddress, bytes.count, 0, address, length)
                }
            }
            guard count >= 0 else {
                if errno == EINTR { continue }
                return
            }
            counters.datagramsReceived += 1
            counters.datagramBytesReceived += UInt64(count)
            // A sender with a wrong or missing cluster key gets no reply.
            let address = sender.text
            guard let text = cluster.keyring.open(buffer[..<count], .datagram, from: address),
                let message = try? Message(protobuf: text), message.fitsDatagram
            else {
                counters.datagramsRefused += 1
                continue
            }
            if message.isTimed { now = node.clock.now }
            step(.received(message, from: SWIMInstance.Address(address)))
        }
    }

    func sendDatagram(_ message: Message, to address: SWIMInstance.Address) {
        guard let place = NodeAddress(text: address.text) else { return }
        // A name may resolve to an address family for which this node has no socket.
        let targets = cluster.resolver.addresses(of: place.host, port: place.port)
        guard
            let (target, descriptor) = targets.lazy.compactMap({ target in
                self.datagrams.first { $0.family == target.family }.map { (target, $0.descriptor) }
            }).first
        else { return }
        func send(_ bytes: [UInt8]) {
            counters.datagramsSent += 1
            counters.datagramBytesSent += UInt64(bytes.count)
            _ = target.withPointer { sendto(descriptor, bytes, bytes.count, 0, $0, $1) }
        }
        let (text, receiver) = (message.protobuf, target.text)
        send(cluster.keyring.seal(text, .datagram))
        if let copy = cluster.keyring.plainCopy(of: text, to: receiver) { send(copy) }
    }
}
