import ToolClient
import LoadGenerator

/// The step of `kiln demo` in which a program reads a key from a near node's shared memory.
struct NearDemo {
    let cluster: LocalCluster
    let timesReads: Bool

    private static let key = "banner"
    /// The numbers of timed reads, which take a few milliseconds each way.
    private static let (networkReads, memoryReads) = (201, 100_000)

    /// Starts a near node, which keeps running, and reads through it while node `number` writes.
    ///
    /// - Returns: The findings, for the demo's summary.
    func tell(writing number: Int) throws(ConsoleError) -> [String] {
        try Terminal.write("\nA near node (kiln near) lets a program read from shared memory:\n")
        try cluster.startNear(1, mebibytes: 8)
        try cluster.awaitBalance(asking: number)
        try cluster.show(["set", Self.key, "sale ends today"], asking: number, isQuiet: true)
        let client = try near { () throws(LoadError) in try NearClient(path: cluster.nearPath(1)) }
        let reads = try near { () throws(LoadError) in try client.awaitCopy(Self.key) }
        try Terminal.write("After \(counted(reads, "read")), the key is in shared memory.\n")
        let reading =
            timesReads
            ? try compareReads(of: client, withNode: number)
            : "A program read a key from shared memory."
        let update = "sale is over"
        try cluster.show(["set", Self.key, update], asking: number, isQuiet: true)
        let value = try near { () throws(LoadError) in try client.read(Self.key) }
        let shown = value.map { "\"\(printable($0))\"" } ?? "a miss"
        try Terminal.write("The program's next read returns \(shown).\n")
        let outcome = value == Array(update.utf8) ? "returned" : "did NOT return"
        return [
            reading,
            "After a write through another node, the next read \(outcome) the new value.",
        ]
    }

    /// Times both kinds of read, and returns the finding.
    private func compareReads(
        of client: NearClient, withNode number: Int
    ) throws(ConsoleError) -> String {
        let network = duration(nanoseconds: try timeNetwork(number))
        let memory = duration(nanoseconds: try timeMemory(client))
        return "A read took \(memory) from shared memory, and \(network) over TCP."
    }

    /// Returns the median nanoseconds of a read from a cluster node.
    private func timeNetwork(_ number: Int) throws(ConsoleError) -> Double {
        var client = try MemcachedClient(to: ServerTarget(cluster.address(number)))
        var times: [Int64] = []
        for _ in 0..<Self.networkReads {
            let began = LocalCluster.now
            _ = try client.fetch(Self.key)
            times.append(LocalCluster.now - began)
        }
        return Double(times.sorted()[times.count / 2])
    }

    /// Returns the mean nanoseconds of a read that shared memory answers.
    private func timeMemory(_ client: NearClient) throws(ConsoleError) -> Double {
        try near { () throws(LoadError) in _ = try client.awaitCopy(Self.key) }
        let began = LocalCluster.now
        for _ in 0..<Self.memoryReads where client.readMemory(Self.key) == nil {
            // The read lease ran out on a busy machine.
            try near { () throws(LoadError) in _ = try client.awaitCopy(Self.key) }
        }
        return Double(LocalCluster.now - began) / Double(Self.memoryReads)
    }

    private func near<Result>(
        _ body: () throws(LoadError) -> Result
    ) throws(ConsoleError) -> Result {
        do throws(LoadError) { return try body() } catch {
            throw .streamFailed(name: "the near node", reason: error.description)
        }
    }
}
