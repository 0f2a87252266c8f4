// Stores every key once before a run.
import Glibc
import MemcacheProtocol
import Primitives
import Synchronization
import ToolClient

/// Stores one thread's share of the keys before a run, on every server that clients may read them
/// from.
struct Preloader {
    let plan: LoadPlan
    let thread: Int
    let live: LiveCounters

    /// The limits on a batch of writes, chosen so that all its replies fit in the socket buffer.
    private static let commandLimit = 512
    private static let byteLimit = 256 << 10

    /// Stores the keys; checks between batches whether to stop.
    func run(_ state: RunState) throws(LoadError) {
        let settings = plan.settings
        let source = RequestSource(settings: settings, thread: thread)
        let owners = plan.owners.map { KeyServers($0, keyCount: settings.keyCount) }
        let values = ValueBlock(byteCount: settings.valueSizes.largest)
        defer { values.release() }
        var writer = ByteWriter(capacity: 64 << 10)
        var loaded: UInt64 = 0
        // In a cluster, writing through one node is enough, because it forwards each key to the
        // owner.
        let isOneEnough = settings.isOneCluster && owners == nil
        for (index, server) in plan.servers.prefix(isOneEnough ? 1 : .max).enumerated() {
            var connection = try LineConnection(to: server, for: settings.wire)
            var random = SeededGenerator(seed: RequestSource.seed(settings.seed, thread))
            var key = UInt64(thread)
            while key < settings.keyCount, !state.stops.load(ordering: .relaxed) {
                var commands = 0
                writer.removeAll()
                while key < settings.keyCount, commands < Self.commandLimit,
                    writer.count < Self.byteLimit
                {
                    if owners.map({ $0.server(of: key, source) == index }) ?? true {
                        let value = values.bytes(settings.valueSizes.next(using: &random))
                        source.appendWrite(
                            key, value, ttlSeconds: settings.ttlSeconds, by: settings.wire,
                            to: &writer)
                        commands += 1
                    }
                    key += UInt64(settings.threads)
                }
                try connection.send(writer.unsafeBytes)
                for _ in 0..<commands { try check(&connection, server) }
                loaded += UInt64(commands)
                live.sums = LiveSums(loaded: loaded)
            }
        }
    }

    /// Reads one answer; throws if the value was not stored.
    private func check(
        _ connection: inout LineConnection, _ server: ServerEndpoint
    ) throws(LoadError) {
        if plan.settings.wire == .binary {
            guard let words = try connection.readRefusal() else { return }
            throw .cannotStore(server: server.name, reply: words)
        }
        let line = try connection.readLine()
        guard line == "STORED" || line == "HD" else {
            throw .cannotStore(server: server.name, reply: line)
        }
    }
}
