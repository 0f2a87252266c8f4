import Glibc
import LoadGenerator
import Platform
public import ToolClient

/// A cluster of child processes on this machine, for demos and benchmarks.
///
/// It signals only the processes that it started, by process ID.
public final class LocalCluster {
    private let megabytes: Int
    private let directory: String
    private let executable: String
    private var ports: [Int: Int] = [:]
    private var peerPorts: [Int: Int] = [:]
    private var pagePorts: [Int: Int] = [:]
    private var nodes: [Int: pid_t] = [:]
    private var nearNodes: [Int: pid_t] = [:]
    private var stopping: [pid_t] = []
    /// The load generators and other child commands that have not been reaped yet.
    private var loads: [pid_t] = []

    /// Creates the directory for the nodes' data.
    ///
    /// - Parameter megabytes: The memory limit of each node (`-m`).
    /// - Throws: ``ConsoleError`` if the directory can't be created.
    public init(megabytes: Int = 64) throws(ConsoleError) {
        self.megabytes = megabytes
        // Keep the user's KILN_ environment variables from configuring the nodes started here.
        for name in Terminal.variables.keys where name.hasPrefix("KILN_") {
            unsetenv(name)
        }
        var template = Array("/tmp/kiln-demo.XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw .cannotWrite(file: "/tmp/kiln-demo.XXXXXX", reason: systemText(errno))
        }
        directory = String(
            decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        var path = [CChar](repeating: 0, count: 4_096)
        let count = readlink("/proc/self/exe", &path, path.count)
        guard count > 0 else {
            throw .streamFailed(name: "/proc/self/exe", reason: systemText(errno))
        }
        executable = String(
            decoding: path[..<count].map { UInt8(bitPattern: $0) }, as: UTF8.self)
        try ProcessSupervisor.watch(directory)
    }

    static var now: Int64 { monotonicNanoseconds() }

    /// Returns a node as a target for the load generator.
    public func target(_ number: Int) -> ServerTarget {
        let place = ServerTarget.Location.network(host: "127.0.0.1", port: ports[number] ?? 0)
        return ServerTarget(name: "n\(number)", location: place)
    }

    /// Returns the `host:port` on which a node accepts clients.
    func address(_ number: Int) -> String { "127.0.0.1:\(ports[number] ?? 0)" }

    /// The address of a node's dashboard.
    func dashboard(_ number: Int) -> String { "http://127.0.0.1:\(pagePorts[number] ?? 0)/" }

    // MARK: Nodes

    /// Starts a node and waits until it listens.
    public func start(_ number: Int) throws(ConsoleError) {
        try launch(number)
        try awaitPorts(of: number)
    }

    /// Starts a node; a restarted node reuses its previous ports.
    public func launch(_ number: Int) throws(ConsoleError) {
        let portsFile = "\(directory)/ports-\(number)"
        unlink(portsFile)
        var words = [
            "serve", "-p", "\(ports[number] ?? 0)", "-m", "\(megabytes)", "-t", "1", "--node-name",
            "n\(number)", "--data-dir", "\(directory)/data-\(number)", "--peer-listen",
            "127.0.0.1:\(peerPorts[number] ?? 0)", "--ports-file", portsFile,
        ]
        let others = nodes.keys.sorted().compactMap { peerPorts[$0] }
        if !others.isEmpty {
            words += ["--join", others.map { "127.0.0.1:\($0)" }.joined(separator: ",")]
        }
        nodes[number] = try ProcessSupervisor.start { () throws(ConsoleError) in
            try spawn(words, output: "\(directory)/log-\(number)")
        }
    }

    private func awaitPorts(of number: Int) throws(ConsoleError) {
        let portsFile = "\(directory)/ports-\(number)"
        try wait(for: "node n\(number)", seconds: 10) { () throws(ConsoleError) in
            guard let text = readSmallFile(portsFile) else { return false }
            for line in text.split(separator: "\n") {
                let parts = line.split(separator: " ")
                guard parts.count == 2, let port = Int(parts[1]) else { continue }
                switch parts[0] {
                case "client": ports[number] = port
                case "peer": peerPorts[number] = port
                case "http": pagePorts[number] = port
                default: break
                }
            }
            return true
        }
    }

    /// Polls until `isDone` returns true, and returns the nanoseconds elapsed since `start`.
    @discardableResult
    private func wait(
        for what: String, seconds: Int = 60, since start: Int64 = now,
        _ isDone: () throws(ConsoleError) -> Bool
    ) throws(ConsoleError) -> Int64 {
        while Self.now - start < Int64(seconds) * 1_000_000_000 {
            if try isDone() { return Self.now - start }
            usleep(10_000)
        }
        throw .timedOut(server: what, seconds: seconds)
    }

    /// Asks a node to leave the cluster and stop, without waiting for it.
    public func stop(_ number: Int) {
        guard let node = nodes.removeValue(forKey: number) else { return }
        Glibc.kill(node, SIGTERM)
        stopping.append(node)
    }

    /// Kills a node without warning.
    public func kill(_ number: Int) {
        guard let node = nodes.removeValue(forKey: number) else { return }
        Glibc.kill(node, SIGKILL)
        finish(node)
    }

    /// Stops all processes and removes the directory.
    public func end() {
        for load in loads { interrupt(load) }
        // Near nodes go first, while the owners can still take back their read leases.
        for node in nearNodes.values { Glibc.kill(node, SIGTERM) }
        for node in nearNodes.values { finish(node) }
        for node in nodes.values { Glibc.kill(node, SIGTERM) }
        for node in nodes.values + stopping { finish(node) }
        (nodes, nearNodes, stopping) = ([:], [:], [])
        Self.remove(directory)
    }

    static func remove(_ path: String) {
        for name in names(inFolder: path) { remove("\(path)/\(name)") }
        Glibc.remove(path)
    }

    // MARK: Near nodes

    /// Returns the path of a near node's socket.
    public func nearPath(_ number: Int) -> String { "\(directory)/near-\(number).sock" }

    /// Returns the arguments that start a near node with `mebibytes` of shared memory.
    private func nearWords(_ number: Int, mebibytes: Int) -> [String] {
        let servers = nodes.keys.sorted().map(address).joined(separator: ",")
        return [
            "near", servers, "-s", nearPath(number), "--node-name", "near-\(number)",
            "--near-memory", "\(mebibytes)",
        ]
    }

    /// Starts a near node, and waits until it serves.
    public func startNear(_ number: Int, mebibytes: Int) throws(ConsoleError) {
        let words = nearWords(number, mebibytes: mebibytes)
        nearNodes[number] = try ProcessSupervisor.start { () throws(ConsoleError) in
            try spawn(words, output: "\(directory)/log-near-\(number)")
        }
        let address = try ServerTarget(nearPath(number))
        try wait(for: "node near-\(number)") {
            do throws(ConsoleError) { _ = try MemcachedClient(to: address) } catch { return false }
            return true
        }
    }

    /// Stops a near node's process with SIGSTOP, or resumes it.
    public func setNearStopped(_ number: Int, _ isStopped: Bool) {
        guard let node = nearNodes[number] else { return }
        Glibc.kill(node, isStopped ? SIGSTOP : SIGCONT)
        var status: Int32 = 0
        while isStopped, waitpid(node, &status, WUNTRACED) < 0, errno == EINTR {}
    }

    // MARK: Queries

    /// Waits until no keys are moving or have yet to move.
    public func awaitBalance(asking number: Int) throws(ConsoleError) {
        try wait(for: "the rebalancing") { () throws(ConsoleError) in
            let plan = try ask(number, ["rebalance"], for: RebalancingAnswer.self)
            return plan.handOffs.isEmpty && plan.remainingShare == 0
        }
    }

    /// Returns the node number of the Raft leader.
    func leader() throws(ConsoleError) -> Int {
        try ask(1, ["members"], for: ClusterHead.self).leader.flatMap { Int($0.dropFirst()) } ?? 1
    }

    /// Waits until `count` members are alive and own keys, and returns the nanoseconds waited.
    @discardableResult
    public func awaitRing(of count: Int, asking number: Int) throws(ConsoleError) -> Int64 {
        try wait(for: "the cluster") { () throws(ConsoleError) in
            let answer = try? ask(number, ["members"], for: MembersAnswer.self)
            return answer?.members.count { $0.state == "alive" && $0.inRing } == count
        }
    }

    /// Waits until all parts of the ring accept writes, and returns the time since `start`.
    ///
    /// It checks by writing 100 keys through node `number`.
    func awaitWrites(asking number: Int, since start: Int64) throws(ConsoleError) -> Int64 {
        let address = try ServerTarget(address(number))
        return try wait(for: "the cluster", since: start) { () throws(ConsoleError) in
            var client = try MemcachedClient(to: address)
            for key in 0..<100 {
                let value = Array("demo".utf8)
                do throws(ConsoleError) {
                    try client.store("probe:\(key)", value: value, flags: 0, ttlSeconds: 0)
                } catch { return false }
            }
            return true
        }
    }

    /// Returns a key with the prefix that node `number` owns.
    func key(beginning prefix: String, ownedBy number: Int) throws(ConsoleError) -> String {
        let server = try ServerTarget(address(number))
        var client = try MemcachedClient(to: server)
        let reply = try client.locate((1...100).map { "\(prefix)\($0)" })
        let keys = try LocationsAnswer(json: reply, from: server).keys
        guard let found = keys.first(where: { $0.owner == "n\(number)" }) else {
            throw .refused(server: server.description, reply: "the node owns no key")
        }
        return found.key
    }

    /// Returns the key with the most requests; nil if there is none.
    func hottestKey(asking number: Int) throws(ConsoleError) -> HotKeyRow? {
        try ask(number, ["hotkeys", "n=1"], for: HotKeysAnswer.self).hotKeys.first
    }

    /// Waits until every node serves reads of the hottest key, and returns the nanoseconds elapsed
    /// since `start`.
    func awaitCopies(asking number: Int, since start: Int64) throws(ConsoleError) -> Int64 {
        try wait(for: "the copies of a hot key", since: start) { () throws(ConsoleError) in
            let holders = try hottestKey(asking: number)?.holders ?? []
            return holders.count { $0.readsPerS > 0 } == nodes.count - 1
        }
    }

    private func ask<Answer: Decodable>(
        _ number: Int, _ words: [String], for type: Answer.Type
    ) throws(ConsoleError) -> Answer {
        let server = try ServerTarget(address(number))
        var client = try MemcachedClient(to: server)
        return try Answer(json: try client.ask(words), from: server)
    }

    // MARK: Commands

    /// Returns the shell command that runs this program with `words` from the current directory.
    static func typed(_ words: [String]) -> String {
        ([CommandLine.arguments.first ?? "kiln"] + words).map { word in
            let isPlain = word.utf8.allSatisfy { byte in
                switch byte {
                case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                    UInt8(ascii: "+")...UInt8(ascii: ":"), UInt8(ascii: "_"), UInt8(ascii: "="):
                    true
                default: false
                }
            }
            return isPlain && !word.isEmpty ? word : "'\(word.replacing("'", with: "'\\''"))'"
        }.joined(separator: " ")
    }

    /// Prints a command as a user would type it, runs it, and returns its output.
    ///
    /// The output is printed too; with `isQuiet`, only if the command fails.
    @discardableResult
    func show(
        _ words: [String], asking number: Int, isQuiet: Bool = false
    ) throws(ConsoleError) -> String {
        let (whole, file) = (words + ["--server", address(number)], "\(directory)/output")
        try Terminal.write("$ \(Self.typed(whole))\n")
        unlink(file)
        let hasSucceeded = finish(try begin(whole, output: file))
        let lines = (readSmallFile(file) ?? "").split(whereSeparator: \.isNewline)
        let output = lines.joined(separator: "\n")
        if !isQuiet || !hasSucceeded { try Terminal.write(output + "\n") }
        return output
    }

    /// Starts another instance of this program with the arguments `words`.
    func begin(_ words: [String], output: String = "/dev/null") throws(ConsoleError) -> pid_t {
        let load = try ProcessSupervisor.start { () throws(ConsoleError) in
            try spawn(words, output: output)
        }
        loads.append(load)
        return load
    }

    /// Stops a load generator early.
    func interrupt(_ process: pid_t) {
        Glibc.kill(process, SIGINT)
        finish(process)
    }

    /// Waits for a child process to exit, and reaps it; returns true if it has succeeded.
    @discardableResult
    func finish(_ process: pid_t) -> Bool {
        var status: Int32 = 0
        while waitpid(process, &status, 0) < 0, errno == EINTR {}
        ProcessSupervisor.remove(process)
        loads.removeAll { $0 == process }
        return status == 0
    }

    /// Starts a user's command without waiting for it; its output goes to standard error.
    public static func shell(_ command: String) throws(ConsoleError) {
        _ = try Console.spawn(["/bin/sh", "-c", command], output: "/dev/stderr")
    }

    private func spawn(_ words: [String], output: String?) throws(ConsoleError) -> pid_t {
        try Console.spawn([executable] + words, output: output)
    }
}
