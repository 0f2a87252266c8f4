// A real event loop that a test runs one turn at a time, on the test's own thread and clock.
import CLinux
import Glibc
import Logging
import NodeTransport
import Primitives
import Testing

@testable import CacheNode

/// A standalone node with one ``DataLoop``, whose clients are connected by socket pairs.
///
/// Nothing happens between two calls: no other thread runs, and the clock stands still.
final class TestLoop {
    /// The number of turns after which a loop that is still busy fails the test.
    private static let turnLimit = 10_000

    let shared: NodeShared
    // The first second is odd, because a connection rounds the start of a command up to one.
    private let time = ManualTime(
        Instant(nanoseconds: 1_001_000_000_000), originSeconds: 1_700_000_000)
    private let loop = UnsafeMutablePointer<DataLoop>.allocate(capacity: 1)
    private var events = [epoll_event](repeating: epoll_event(), count: DataLoop.eventLimit)
    private var authWorker: pthread_t?

    init(_ configure: (inout NodeConfiguration) -> Void = { _ in }) throws {
        var configuration = NodeConfiguration(cores: 1)
        configure(&configuration)
        try configuration.validate()
        // The loop needs a listener to watch. An unbound socket never becomes readable.
        let quiet = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        try #require(quiet >= 0)
        var listener = Listener(
            descriptor: quiet, name: "test", port: 0, isUnix: true, isLocal: true)
        listener.spoken = configuration.clientProtocol
        shared = try NodeShared(
            configuration: configuration, shards: ShardTable(configuration), listeners: [listener],
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
            verbosity: LogVerbosity(0), connectionLimit: configuration.connectionLimit,
            clock: NodeClock(following: time))
        loop.initialize(
            to: DataLoop(shared: shared, number: 0, epoll: try DataLoop.openEpoll(shared, 0)))
        settle()
    }

    /// Stops the node, and checks that its connections have given back everything they held.
    deinit {
        shared.stop()
        turn()
        advance(seconds: Int(DataLoop.drainSeconds))
        loop.pointee.run()
        let (memory, arenaBytes) = (loop.pointee.clients.memory, loop.pointee.arenaBytes)
        #expect(memory.bufferBytes == arenaBytes)
        #expect(memory.inputBytes == 0 && memory.unreadBytes == 0 && memory.pinnedBytes == 0)
        let counts = [
            shared.clientCount.total, self[.currentConnections], self[.blockedConnections],
        ]
        #expect(counts == [0, 0, 0])
        if let authWorker { pthread_join(authWorker, nil) }
        loop.deinitialize(count: 1).deallocate()
        shared.counters[0].release()
        shared.shards.release()
    }

    subscript(counter: LoopCounter) -> Int { Int(shared.total(counter)) }

    /// True once a stopping loop would leave its thread.
    var isFinished: Bool { loop.pointee.isFinished }

    var ticks: TickSchedule { loop.pointee.ticks }

    /// Connects a client, as the acceptor would.
    func connect() throws -> TestClient {
        var ends: [Int32] = [0, 0]
        let kind = Int32(SOCK_STREAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue)
        try #require(socketpair(AF_UNIX, kind, 0, &ends) == 0)
        // Fix the socket's capacity, so that backpressure does not depend on the machine.
        var capacity: Int32 = 32 << 10
        for end in ends { try #require(setsockopt(end, SOL_SOCKET, SO_SNDBUF, &capacity, 4) == 0) }
        let peer = PeerAddress(farEndOf: ends[0])
        try #require(shared.clientCount.enter(peer))
        shared.inboxes[0].post(
            .adopt(descriptor: ends[0], listener: 0, peer: peer, since: time.reading.instant))
        settle()
        return TestClient(ends[1], of: self)
    }

    /// Runs one turn.
    func turn(maySleep: Bool = false) {
        events.withUnsafeMutableBufferPointer { events in
            if let first = events.baseAddress { loop.pointee.turn(first, maySleep: maySleep) }
        }
    }

    /// Runs turns until the loop has nothing left to do.
    func settle() {
        for _ in 0..<Self.turnLimit {
            turn()
            var ready = pollfd(fd: loop.pointee.clients.epoll, events: Int16(POLLIN), revents: 0)
            if !loop.pointee.hasPendingWork && poll(&ready, 1, 0) == 0 { return }
        }
        Issue.record("the loop is spinning")
    }

    /// Lets time pass, a second at a time.
    func advance(seconds: Int) {
        for _ in 0..<seconds {
            time.advance(by: .seconds(1))
            settle()
        }
    }

    /// Runs a turn that stalls after it has received the input and read the clock.
    func stallAfterReceiving(milliseconds: Int) {
        for connection in loop.pointee.clients.all { loop.pointee.receive(connection) }
        time.advance(by: .milliseconds(milliseconds))
        loop.pointee.processWindows()
        settle()
    }

    /// Starts the thread that checks hashed passwords; until then, such logins wait.
    func startAuthWorker() throws { authWorker = try AuthWorker.start(shared) }
}
