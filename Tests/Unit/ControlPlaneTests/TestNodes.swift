// A cluster of control planes on a network that loses nothing and takes a millisecond.
import ControlPlane
import Placement
import Primitives
import Raft
import SWIM
import Testing

/// A member that listens on its own name.
func member(
    _ name: String, weight: Int = 1, bootID: UInt64 = 1, zone: String = ""
) -> Member {
    Member(
        name: name, bootID: bootID, weight: weight, zone: zone,
        client: NodeAddress(host: name, port: 11_211), peer: NodeAddress(host: name, port: 21_211))
}

/// One node and what its shell knows.
struct TestNode {
    var instance: ControlPlaneInstance
    var lease = ServeLease()
    var installed: Topology?
    var flushes = ClusterFlushes()
    var answers: [UInt64: Answer] = [:]
    var events: [Event] = []
    /// The time of each event.
    var times: [EventTime] = []
    var pins: [Pin] = []
    var stop: StopReason?
    var hasLeft = false
    /// True if the loops install tables, and the disk writes.
    var installs = true
    var persists = true
    var waitingTopology: Topology?
    /// The number of tables that the loops have installed.
    var installations = 0
    var waitingWrites = 0
    /// The steps of a restart in place, and the stage that the loops never end.
    var restarts: [OwnRestart.Effect] = []
    var hangsIn: RestartStage?
}

/// Nodes, a clock and the messages between them.
struct TestNodes: CustomTestStringConvertible {
    /// Keeps failure messages short by omitting the nodes' state.
    var testDescription: String { "\(nodes.keys.sorted()) at \(now.nanoseconds / 1_000_000) ms" }

    private(set) var now = Instant(nanoseconds: 1_000_000_000)
    var nodes: [String: TestNode] = [:]
    /// Nodes that nothing reaches or leaves.
    var isolated: Set<String> = []
    /// Messages that are dropped.
    var drops: (Message) -> Bool = { _ in false }
    private var mail: [(due: Instant, to: String, from: String, Message)] = []
    private var seed: UInt64 = 1
    /// Times and limits of nodes that start.
    var settings = ControlPlaneInstance.Settings()
    /// The zones of nodes that start.
    var zone: (String) -> String = { _ in "" }
    /// True if writes of nodes that start have to be completed by the test.
    var writesLater = false
    /// The time that loops take to install a new table.
    var installMilliseconds = 0
    private var installations: [(due: Instant, name: String, TableUpdate)] = []
    /// Nodes that request leases in the format that predates prefix flushes.
    var formers: Set<String> = []
    /// The contents of the disks; a node that starts without a disk has none.
    private var disks: [String: RaftInstance.PersistedState] = [:]
    private var identities: [String: Identity] = [:]

    static let millisecond: Int64 = 1_000_000

    mutating func start(
        _ name: String, _ start: Start, weight: Int = 1, bootID: UInt64 = 1, hasDisk: Bool = true,
        cluster: UInt64 = 0, heirOf: UInt64 = 0, isNear: Bool = false,
        predecessor: Succession? = nil
    ) throws {
        seed += 1
        let disk = hasDisk ? disks[name] ?? RaftInstance.PersistedState() : nil
        disks[name] = disk
        var identity = Identity(name: name, cluster: cluster, bootID: bootID)
        if hasDisk { identity.isVoteVoid = identities[name]?.isVoteVoid ?? false }
        _ = predecessor?.resume(&identity, hasDisk: hasDisk)
        var effects: [ControlPlaneInstance.Effect] = []
        var member = member(name, weight: weight, bootID: bootID, zone: zone(name))
        member.heirOf = heirOf
        member.isNear = isNear
        let instance = try ControlPlaneInstance(
            identity: identity, member: member, start: start, disk: disk, predecessor: predecessor,
            settings: settings, seed: seed, at: now, effects: &effects)
        nodes[name] = TestNode(instance: instance)
        nodes[name]?.persists = !writesLater
        carryOut(effects, on: name)
    }

    /// Empties a node's disk.
    mutating func empty(_ name: String) {
        disks[name] = nil
        identities[name] = nil
    }

    /// Completes all pending writes of a node's disk.
    mutating func finishWrites(on name: String) {
        nodes[name]?.persists = true
        for _ in 0..<self[name].waitingWrites { step(.persisted, on: name) }
        nodes[name]?.waitingWrites = 0
    }

    /// Completes the oldest pending write of a node's disk, if there is one.
    mutating func finishOneWrite(on name: String) {
        guard self[name].waitingWrites > 0 else { return }
        nodes[name]?.waitingWrites -= 1
        step(.persisted, on: name)
    }

    /// Restores the disk of a founder that ended after it wrote the state of its cluster and before
    /// its own.
    mutating func forgetFounding(_ name: String) {
        var identity = Identity(name: name, cluster: 0, bootID: 1)
        identity.isVoteVoid = true
        identities[name] = identity
    }

    /// Founds a cluster with the first name; the others join it.
    static func cluster(_ names: [String]) throws -> TestNodes {
        var cluster = TestNodes()
        try cluster.start(names[0], .found(RingSettings()))
        for name in names.dropFirst() {
            try cluster.start(name, .join([SWIMInstance.Address("\(names[0]):21211")]))
        }
        return cluster
    }

    mutating func run(milliseconds: Int) {
        for _ in 0..<milliseconds {
            now = now.advanced(by: .milliseconds(1))
            if !mail.isEmpty {
                let due = mail.filter { $0.due <= now }
                mail.removeAll { $0.due <= now }
                for letter in due { deliver(letter) }
            }
            if !installations.isEmpty {
                let done = installations.filter { $0.due <= now }
                installations.removeAll { $0.due <= now }
                for (_, name, news) in done { install(news, on: name) }
            }
            guard now.nanoseconds / Self.millisecond % 10 == 0 else { continue }
            for name in nodes.keys.sorted() { step(.tick, on: name) }
        }
    }

    private mutating func deliver(_ letter: (due: Instant, to: String, from: String, Message)) {
        guard nodes[letter.to] != nil, !isolated.contains(letter.to),
            !isolated.contains(letter.from), !drops(letter.3)
        else { return }
        // As it comes from the wire.
        let usesOldFormat = formers.contains(letter.from)
        let bytes = usesOldFormat ? letter.3.formerProtobuf : letter.3.protobuf
        guard let message = try? Message(protobuf: bytes) else { return }
        step(.received(message, from: SWIMInstance.Address("\(letter.from):21211")), on: letter.to)
    }

    mutating func step(_ input: ControlPlaneInstance.Input, on name: String) {
        var effects: [ControlPlaneInstance.Effect] = []
        nodes[name]?.instance.step(input, at: now, effects: &effects)
        carryOut(effects, on: name)
    }

    mutating func carryOut(_ effects: [ControlPlaneInstance.Effect], on name: String) {
        for effect in effects {
            switch effect {
            case .persist(let persistence):
                disks[name]?.apply(persistence)
                if nodes[name]?.persists == true {
                    step(.persisted, on: name)
                } else {
                    nodes[name]?.waitingWrites += 1
                }
            case .probeDisk:
                if nodes[name]?.persists == true { step(.diskProbed(.milliseconds(1)), on: name) }
            case .remember(let identity): identities[name] = identity
            case .sendDatagram(let message, let address), .sendStream(let message, let address):
                let host = String(address.text.prefix { $0 != ":" })
                mail.append((now.advanced(by: .milliseconds(1)), host, name, message))
            case .install(let news):
                guard nodes[name]?.installs == true else {
                    nodes[name]?.waitingTopology = news.topology
                    continue
                }
                guard installMilliseconds > 0 else {
                    install(news, on: name)
                    continue
                }
                let due = now.advanced(by: .milliseconds(installMilliseconds))
                installations.append((due, name, news))
            case .leaseChanged(let lease): nodes[name]?.lease = lease
            case .suspicionChanged: break
            case .pinsChanged(let pins): nodes[name]?.pins = pins
            case .answered(let ticket, let answer): nodes[name]?.answers[ticket] = answer
            case .happened(let event, let time):
                nodes[name]?.events.append(event)
                nodes[name]?.times.append(time)
            case .restart(let effect):
                nodes[name]?.restarts.append(effect)
                guard case .enter(let stage) = effect, stage != nodes[name]?.hangsIn else {
                    continue
                }
                step(.restart(.loopEnded(stage, loops: 1)), on: name)
            case .left: nodes[name]?.hasLeft = true
            case .stop(let reason): nodes[name]?.stop = reason
            }
        }
    }

    private mutating func install(_ news: TableUpdate, on name: String) {
        if nodes[name]?.installed?.epoch != news.topology.epoch { nodes[name]?.installations += 1 }
        nodes[name]?.installed = news.topology
        nodes[name]?.flushes = news.flushes
        step(.installed(epoch: news.topology.epoch, flush: news.flushes.newest), on: name)
    }

    // MARK: Inspection

    subscript(name: String) -> TestNode {
        guard let node = nodes[name] else { preconditionFailure("no node \(name)") }
        return node
    }

    /// Returns true if a node may serve an arc that it has owned since `epoch`.
    func mayServe(_ name: String, since epoch: UInt64) -> Bool {
        self[name].lease.covers(arcEpoch: epoch, at: now)
    }

    /// The names of the members, as a node knows the table.
    func members(_ name: String) -> [String] {
        self[name].instance.topology?.members.map(\.name) ?? []
    }

    /// The leader, according to all nodes that can be reached.
    var leader: String? {
        nodes.keys.sorted().first { !isolated.contains($0) && self[$0].instance.isLeader }
    }
}

extension Message {
    /// The message in the format that predates prefix flushes.
    fileprivate var formerProtobuf: [UInt8] {
        guard case .leaseRequest(let request) = body else { return protobuf }
        var writer = ProtobufWriter(capacity: 64)
        writer.fixed64(sender.value, field: 1)
        writer.varint(bootID, field: 2)
        writer.fixed64(cluster, field: 3)
        writer.message(field: 6) { inner in
            inner.fixed64(UInt64(bitPattern: request.clock), field: 1)
            inner.varint(request.bootID, field: 2)
            inner.varint(request.installedEpoch, field: 3)
            inner.varint(request.settledEpoch, field: 4)
            inner.bool(request.mayVote, field: 5)
        }
        return writer.bytes
    }
}
