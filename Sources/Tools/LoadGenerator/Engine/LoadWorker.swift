// A thread of the generator, with its clients, their connections, and one epoll descriptor.
import CLinux
import DequeModule
import Glibc
import Placement
import Platform
import Primitives
import TLS
import ToolClient

/// Sends one thread's share of the load and measures the replies.
///
/// A worker needs no locks, because only its own thread uses its data. After `init` it allocates
/// only one sample per second.
///
/// In a closed loop, a client sends ``LoadSettings/pipeline`` requests and waits for all replies
/// before sending more. In an open loop, each operation is sent at its scheduled time by the client
/// that has been idle longest. If all clients are busy, the operation is delayed, and the delay
/// counts towards its latency.
struct LoadWorker: ~Copyable {
    // Keep this field first, to avoid false Thread Sanitizer reports. The sanitizer attributes
    // writes through `connections` to the first field's memory, so the first field must not be
    // shared between threads.
    let connections: UnsafeMutablePointer<LoadConnection>
    let plan: LoadPlan
    let thread: Int
    let live: LiveCounters
    let epoll: Int32
    let clientCount: Int
    let connectionsPerClient: Int
    let clients: UnsafeMutablePointer<VirtualClient>
    let received: UnsafeMutableRawBufferPointer
    let events: UnsafeMutablePointer<epoll_event>
    let values: ValueBlock
    let keyServers: KeyServers?
    /// Memory for TLS sessions; nil without TLS.
    let workspace: TLSWorkspace?

    var source: RequestSource
    var wire: WireProtocol
    var recording: Recording
    var schedule: ArrivalSchedule?
    /// In an open-loop run, the clients that may send another request, longest idle first.
    var freeSlots: Deque<FreeSlot>
    var groups = SplitReads()
    /// The missed keys that are waiting for the simulated origin.
    var missed: MissedKeys
    /// The position in a trace that is replayed in order; nil for any other load.
    var replay: OrderedReplay?
    /// In a closed-loop replay, the clients that have nothing in flight because a key is busy.
    var idle: [Int] = []
    /// The random number generator that picks servers for ``Routing/any``, separate from the one
    /// that picks keys.
    var serverRandom: SeededGenerator
    /// The number of operations that this thread may still send in the current phase.
    var allowance = UInt64.max
    /// True while the worker sends new operations, and false while it waits for the final replies.
    var isSending = false
    /// The number of commands in flight, over all clients.
    var outstanding = 0
    /// The last time that a reply arrived or nothing was in flight, in nanoseconds.
    var lastHeard: Int64 = 0
    /// The indices of the broken connections (`broken`), and of the clients paused until a
    /// reconnect (`parked`).
    var broken: [Int] = []
    var parked: [Int] = []
    /// The clients with unsent output in an open-loop run, kept as a field to avoid reallocating
    /// the array.
    var touched: [Int] = []
    /// This thread's running totals, which it regularly copies to ``LiveCounters`` for the progress
    /// line.
    var shown = LiveSums()

    /// The maximum number of bytes received at once.
    static let receiveBytes = 256 << 10
    /// The maximum number of events that one epoll call returns.
    static let eventLimit = 512
    /// The maximum epoll timeout in nanoseconds, short so that the thread soon notices a request to
    /// stop.
    static let longestWait: Int64 = 50_000_000
    /// The maximum number of operations that an open-loop run encodes before it sends them and
    /// rereads the clock.
    static let dueLimit = 64
    /// An open-loop run stops counting scheduled but unsent operations at this number.
    static let unsentLimit: UInt64 = 1 << 26
    /// The time without any answer, in seconds, after which the servers count as dead.
    static let silenceSeconds = 10
    /// The time before a broken connection is retried and a paused client resumes, in nanoseconds.
    static let reopenNanoseconds: Int64 = 100_000_000

    /// Opens all connections of thread `thread`.
    init(plan: LoadPlan, thread: Int, live: LiveCounters) throws(LoadError) {
        self.plan = plan
        self.thread = thread
        self.live = live
        let settings = plan.settings
        clientCount = plan.clientCount(thread: thread)
        connectionsPerClient = plan.connectionsPerClient
        let total = clientCount * connectionsPerClient
        clients = .allocate(capacity: clientCount)
        clients.initialize(repeating: VirtualClient(), count: clientCount)
        connections = .allocate(capacity: total)
        received = .allocate(byteCount: Self.receiveBytes, alignment: 64)
        events = .allocate(capacity: Self.eventLimit)
        values = ValueBlock(
            byteCount: plan.phases.reduce(0) { largest, phase in
                max(largest, Self.largestValue(phase.settings))
            })
        let isEncrypted = plan.servers.contains { $0.security.tls != nil }
        workspace = isEncrypted ? TLSWorkspace() : nil
        keyServers = plan.owners.map { KeyServers($0, keyCount: settings.keyCount) }
        source = RequestSource(settings: settings, thread: thread)
        wire = settings.wire
        recording = Recording(start: 0, servers: plan.servers.count)
        freeSlots = Deque(
            minimumCapacity: plan.isOpenLoop ? clientCount * settings.pipeline : 0)
        missed = MissedKeys(isUsed: settings.originSeconds != nil)
        if settings.keepsTraceOrder, case .trace(let trace) = settings.keys {
            replay = OrderedReplay(trace, thread: thread, of: settings.threads)
        }
        serverRandom = SeededGenerator(seed: RequestSource.seed(~settings.seed, thread))
        epoll = epoll_create1(Int32(EPOLL_CLOEXEC))
        var opened = 0
        while opened < total {
            connections.advanced(by: opened).initialize(
                to: LoadConnection(
                    descriptor: -1, client: opened / connectionsPerClient,
                    server: Self.server(opened, plan, thread),
                    pendingLimit: settings.pipeline))
            opened += 1
        }
        for index in 0..<total {
            let channel = try plan.servers[connections[index].server].connect(
                workspace, for: wire)
            let descriptor = channel.descriptor
            ResolvedAddress.makeNonblocking(descriptor)
            connections[index].descriptor = descriptor
            connections[index].channel = channel
            guard kiln_epoll_add(epoll, descriptor, EPOLLIN.rawValue, UInt64(index)) == 0 else {
                throw .system(call: "epoll_ctl", reason: systemText(errno))
            }
        }
    }

    deinit {
        for index in 0..<(clientCount * connectionsPerClient) {
            hangUp(index)
        }
        connections.deinitialize(count: clientCount * connectionsPerClient)
        connections.deallocate()
        clients.deallocate()
        received.deallocate()
        events.deallocate()
        values.release()
        close(epoll)
    }

    /// Returns the index of the server that connection `index` connects to.
    ///
    /// With sticky routing, servers are assigned round-robin across the connections of all threads.
    /// Otherwise each client has a connection to every server.
    private static func server(_ index: Int, _ plan: LoadPlan, _ thread: Int) -> Int {
        guard plan.settings.routing == .sticky else { return index % plan.servers.count }
        return (index * plan.settings.threads + thread) % plan.servers.count
    }

    private static func largestValue(_ settings: LoadSettings) -> Int {
        guard case .trace(let trace) = settings.keys else { return settings.valueSizes.largest }
        return max(trace.largestValue, settings.valueSizes.largest)
    }

}
