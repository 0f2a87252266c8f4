import Placement

/// One phase of a benchmark run, such as the warm-up, with its own load settings.
struct LoadPhase: Sendable {
    /// The phase's name in the results.
    var name = ""
    /// The phase's load settings.
    ///
    /// A phase cannot change the servers, clients or threads, or switch between open and closed
    /// loop. Those always come from the ``LoadPlan``.
    var settings: LoadSettings
    /// The phase's length, as a duration or a request count.
    ///
    /// Only the last phase may use a request count.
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
    /// Maps each key to the server that owns it; nil unless requests are routed by key.
    let owners: KeyOwners?
    let phases: [LoadPhase]

    /// The maximum time to wait for answers after the last phase, in nanoseconds.
    static let drainNanoseconds: Int64 = 2_000_000_000

    /// Creates a plan that runs `phases`, preceded by a warm-up if the settings ask for one.
    init(settings: LoadSettings, phases: [LoadPhase]) throws(LoadError) {
        for phase in phases { try phase.settings.validate() }
        self.settings = settings
        servers = try ServerEndpoint.resolving(settings.servers)
        processes = Self.processes(settings, servers)
        owners = try KeyOwners(settings, servers: servers)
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

    /// Divides `count` operations evenly among the threads, and returns the number for `thread`.
    func share(of count: UInt64, thread: Int) -> UInt64 {
        let threads = UInt64(settings.threads)
        return count / threads + (UInt64(thread) < count % threads ? 1 : 0)
    }
}
