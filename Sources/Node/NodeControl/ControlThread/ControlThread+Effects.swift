// Carries out the control plane's effects.
internal import ControlPlane
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Placement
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
        case .persist(let persistence): disk?.add(.persist(persistence))
        case .remember(let identity):
            cluster.clusterID.store(identity.cluster, ordering: .releasing)
            disk?.add(.remember(identity))
        case .sendDatagram(let message, let address): sendDatagram(message, to: address)
        case .sendStream(let message, let address): sendStream(message, to: address)
        case .install(let news):
            cluster.restart.note(news.topology.ring.afterOutage)
            if let next = tables.add(news) { installOnLoops(next) }
        case .leaseChanged(let lease):
            exchangeRestrictions()
            cluster.setLease(lease)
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
        return id.description
    }

    func hexadecimal(_ number: UInt64) -> String { String(number, radix: 16) }
}
