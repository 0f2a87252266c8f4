// A node in the near simulation: one loop and its router, with links that are always open.

import Coherence
import DataPlane
import MemcacheProtocol
import NearRegion
import Placement
import Primitives
import Routing

/// A process of an owner, or of the near node.
final class NearStation {
    /// The near node's station index; the owners have the lower indices.
    static let near = 2

    let bootID: UInt64
    let shard = ClusterShard(index: 0)
    let host: ClusterHost
    var router: ClusterRouter
    /// The connections of other stations' links, and the connection of a client.
    private(set) var peers: [(station: Int, connection: RoutedConnection)] = []
    var client = RoutedConnection(2)
    /// The time of the current turn.
    private(set) var now = ClockReading(instant: Instant(nanoseconds: 0), unixSeconds: 0)
    private let id: NodeID
    /// The links to the other stations, with their station indices.
    private(set) var links: [(station: Int, number: Int, output: SendBuffer)] = []

    static func id(_ station: Int) -> NodeID { Member.id(ofName: "n\(station)") }

    /// Returns the members of a table in which one station owns all keys.
    static func members(owner: Int) -> [Member] {
        (0...near).map { member($0, isOwner: $0 == owner) }
    }

    static func member(_ station: Int, isOwner: Bool) -> Member {
        let address = NodeAddress(host: "n\(station)", port: 1)
        return Member(
            name: address.host, weight: isOwner ? 1 : 0, client: address, peer: address)
    }

    /// Creates a process, which is that of a near node if it has a region.
    init(_ station: Int, bootID: UInt64, region: NearMemory? = nil, at now: Instant) {
        (self.bootID, id) = (bootID, Self.id(station))
        let memory = ClusterMemory([shard], hashes: [], bootID: bootID, at: now)
        for owner in 0..<Self.near { _ = memory.leases.slot(of: Self.id(owner)) }
        if let region {
            memory.regions = [region]
            memory.fetches = NearFetches(window: NearMemory.shape.usualCopies, secret: bootID)
        }
        host = ClusterHost(memory, loop: 0, of: 1)
        host.lease = ServeLease(end: Instant(nanoseconds: .max / 2), settled: .max, delivered: .max)
        router = ClusterRouter(host, id: id, bootID: bootID)
    }

    /// Returns the connection of another station's link.
    func peer(_ station: Int) -> RoutedConnection {
        if let known = peers.first(where: { $0.station == station }) { return known.connection }
        var connection = RoutedConnection(1, isPeer: true)
        _ = router.queue(of: &connection)
        peers.append((station, connection))
        return connection
    }

    /// Returns true if the station serves a key.
    func owns(_ key: [UInt8]) -> Bool {
        let place = key.withUnsafeBytes {
            router.place($0, KeyHash(of: $0.bytes), isRead: true, isPeer: false)
        }
        return if case .here = place { true } else { false }
    }

    func beginTurn(at now: ClockReading) {
        (self.now, host.clock) = (now, (now.instant, 0))
        router.beginTurn(at: now)
    }

    /// Executes a client's write, whose reply is discarded.
    func execute(_ text: [UInt8], key: [UInt8]) -> Execution {
        var command = Command(verb: .quit, lineCount: 0)
        var reply = ReplyBuffer(capacity: 64)
        let status = RequestParser().parse(text.span.bytes, from: 0, into: &command)
        precondition(status == .complete, "cannot parse a generated command")
        return withUnsafePointer(to: command) { command in
            text.withUnsafeBytes { input in
                key.withUnsafeBytes { key in
                    let write = KeyedCommand(
                        .text(ReceivedCommand(command, in: input, at: 0)), key: key,
                        hash: KeyHash(of: key.bytes))
                    return router.execute(
                        write, of: &client, notBefore: .lowest, in: &shard.shard, reply: &reply)
                }
            }
        }
    }

    /// Installs a table and adopts its epoch.
    func install(
        _ topology: Topology, at now: ClockReading
    ) throws(PlacementError) {
        let table = try RoutingTable(topology, for: id)
        router.install(ServeGate(table), OwnHandOffs(table, bootID: bootID), ClusterFlushes())
        beginTurn(at: now)
        router.adopt(epoch: table.epoch)
        while let effect = router.nextEffect() {
            guard case .connect(let number) = effect,
                let (member, output) = router.end(ofLink: number),
                let station = Int(member.name.dropFirst())
            else { continue }
            links.append((station, number, output))
            router.linkOpened(
                number, clock: now.instant, heardAt: now.instant)
        }
    }
}
