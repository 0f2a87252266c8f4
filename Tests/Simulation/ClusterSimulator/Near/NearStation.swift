// A node in the near simulation: one loop and its router, with links that are always open.

import Coherence
import DataPlane
import MemcacheProtocol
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
    /// The connection for other nodes' messages, and the connection for a client.
    let peer: ConnectionNumber
    var client = RoutedConnection(2)
    private let id: NodeID
    /// The links to the other stations, with their station indices.
    private(set) var links: [(station: Int, number: Int, output: SendBuffer)] = []

    static func id(_ station: Int) -> NodeID { Member.id(ofName: "n\(station)") }

    /// Returns the members of a table in which one station owns all keys.
    static func members(owner: Int) -> [Member] {
        (0...near).map { station in
            let address = NodeAddress(host: "n\(station)", port: 1)
            return Member(
                name: address.host, weight: station == owner ? 1 : 0, client: address, peer: address
            )
        }
    }

    init(_ station: Int, bootID: UInt64, at now: Instant) {
        (self.bootID, id) = (bootID, Self.id(station))
        let memory = ClusterMemory([shard], hashes: [], bootID: bootID, at: now)
        for owner in 0..<Self.near { _ = memory.leases.slot(of: Self.id(owner)) }
        host = ClusterHost(memory, loop: 0, of: 1)
        host.lease = ServeLease(end: Instant(nanoseconds: .max / 2), settled: .max, delivered: .max)
        var router = ClusterRouter(host, id: id, bootID: bootID)
        var link = RoutedConnection(1, isPeer: true)
        peer = router.queue(of: &link)
        self.router = router
    }

    func beginTurn(at now: ClockReading) {
        host.clock = (now.instant, 0)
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
    func install(_ topology: Topology, at now: ClockReading) throws(PlacementError) {
        let table = try RoutingTable(topology, for: id)
        router.install(ServeGate(table), OwnHandOffs(table, bootID: bootID), ClusterFlushes())
        beginTurn(at: now)
        router.adopt(epoch: table.epoch)
        while let effect = router.nextEffect() {
            guard case .connect(let number) = effect,
                let (member, output) = router.end(ofLink: number),
                let station = (0...Self.near).first(where: { Self.id($0) == member.id })
            else { continue }
            links.append((station, number, output))
            router.linkOpened(
                number, version: PeerVersions.latest, clock: now.instant, heardAt: now.instant)
        }
    }
}
