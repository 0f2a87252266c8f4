import Placement

/// A phase of a run, with its own load settings and optionally its own results.
struct LoadPhase: Sendable {
    /// The phase's name in the results.
    var name = ""
    /// The phase's load settings.
    ///
    /// The servers, clients, threads and the choice of open or closed loop come from the plan
    /// instead.
    var settings: LoadSettings
    /// The length of the phase.
    ///
    /// Only the last phase may end after a number of requests.
    var length: RunLength
    /// True if the phase's results are reported; false for a warm-up.
    var isReported = true
}

/// The plan of a run, shared by all threads: the servers, and the load of each phase.
struct LoadPlan: Sendable {
    let settings: LoadSettings
    let servers: [ServerEndpoint]
    /// The local process IDs of each server, used to read its CPU time.
    let processes: [[Int32]]
    /// The owner of each key; nil if clients choose servers in another way.
    let owners: KeyOwners?
    let phases: [LoadPhase]

    /// The maximum time to wait for answers after the last phase, in nanoseconds.
    static let drainNanoseconds: Int64 = 2_000_000_000

    /// Creates a plan with the settings' warm-up, followed by `phases`.
    init(settings: LoadSettings, phases: [LoadPhase]) throws(LoadError) {
        for phase in phases { try phase.settings.validate() }
        self.settings = settings
        servers = try ServerEndpoint.resolving(settings.servers)
        processes = Self.processes(settings, servers)
        switch settings.routing {
        case .any, .sticky: owners = nil
        case .ketama: owners = .ring(try settings.ketamaRing())
        case .owner: owners = try KeyOwners(tableOf: servers[0], settings.servers)
        }
        var all = phases
        if settings.warmupSeconds > 0, let first = phases.first {
            all.insert(
                LoadPhase(
                    name: "warm-up", settings: first.settings,
                    length: .seconds(settings.warmupSeconds), isReported: false), at: 0)
        }
        self.phases = all
    }

    /// Returns each server's process IDs, from the settings or else looked up by its port.
    ///
    /// IDs from the settings are assigned to the servers in order; extra IDs go to the last server.
    private static func processes(
        _ settings: LoadSettings, _ servers: [ServerEndpoint]
    ) -> [[Int32]] {
        guard !settings.serverProcesses.isEmpty, !servers.isEmpty else {
            return servers.map { server in
                server.loopbackPort.map(LocalProcess.identifiers) ?? []
            }
        }
        var processes: [[Int32]] = Array(repeating: [], count: servers.count)
        for (index, process) in settings.serverProcesses.enumerated() {
            processes[min(index, servers.count - 1)].append(process)
        }
        return processes
    }

    /// True if operations are sent on a fixed schedule, without waiting for replies.
    var isOpenLoop: Bool { settings.rate != nil }

    /// The number of connections per client.
    var connectionsPerClient: Int { settings.routing == .sticky ? 1 : servers.count }

    /// Returns the number of clients of `thread`.
    func clientCount(thread: Int) -> Int {
        settings.clients / settings.threads
            + (thread < settings.clients % settings.threads ? 1 : 0)
    }

    /// Returns the start of a phase, in nanoseconds after the start of the run; all earlier phases
    /// must have a fixed duration.
    func offset(ofPhase index: Int) -> Int64 {
        phases[..<index].reduce(0) { sum, phase in
            guard case .seconds(let seconds) = phase.length else { return sum }
            return sum + Int64(seconds * 1e9)
        }
    }

    /// Returns the part of an operation count that `thread` has to send.
    func share(of count: UInt64, thread: Int) -> UInt64 {
        let threads = UInt64(settings.threads)
        return count / threads + (UInt64(thread) < count % threads ? 1 : 0)
    }
}
