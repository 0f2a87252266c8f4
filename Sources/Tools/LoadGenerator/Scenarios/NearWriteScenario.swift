// Measures how long writes wait for the near nodes that hold their keys.
import Glibc
public import ToolClient

/// Times writes at a key's owner while no, one or all near nodes hold the key, and while a holder
/// is stopped.
public struct NearWriteScenario {
    /// The result of a run.
    public struct Result: Sendable {
        /// The limits on the median latency with one holder and with all, as multiples of that of
        /// a key without holders.
        public static let (oneHolderLimit, allHoldersLimit) = (3.5, 12.0)
        /// The limit on the wait for a stopped holder, in nanoseconds: a read lease and a margin.
        public static let stoppedLimit: UInt64 = 600_000_000

        /// The latencies of writes of keys that no, one and all near nodes hold.
        public var unheld = LatencyHistogram(), one = LatencyHistogram(), all = LatencyHistogram()
        /// The latencies of writes of a stopped holder's key, and of other keys meanwhile.
        public var stopped = LatencyHistogram(), meanwhile = LatencyHistogram()
    }

    /// The number of near nodes.
    public static let machines = 8
    /// The number of timed writes of each kind.
    public var samples = 200

    /// The number of near nodes that are stopped, one after the other.
    private static let stops = 3
    /// The reads of each copy before its key is written, so that the copy has paid for itself.
    private static let readsPerCopy = 8
    private static let value = [UInt8](repeating: 120, count: 100)

    private let owner: ServerTarget
    private let paths: [String]

    /// Creates a scenario for a cluster's only owner and the near nodes with sockets at `paths`.
    ///
    /// - Precondition: There are ``machines`` paths.
    public init(owner: ServerTarget, paths: [String]) {
        precondition(paths.count == Self.machines, "\(paths.count) near nodes")
        self.owner = owner
        self.paths = paths
    }

    /// Runs the scenario.
    ///
    /// - Parameter setStopped: Stops or resumes the process of the near node with this index.
    /// - Returns: The latencies.
    /// - Throws: ``LoadError`` if a node fails.
    public func run(setStopped: (Int, Bool) -> Void) throws(LoadError) -> Result {
        var clients: [NearClient] = []
        for path in paths { clients.append(try NearClient(path: path)) }
        var writer = try LineConnection(to: owner, within: NearClient.timeoutSeconds * 1_000)
        var result = Result()
        // The three kinds alternate, so that other load on the machine affects them alike.
        for sample in 0..<samples {
            let one = [clients[sample % clients.count]]
            result.unheld.record(try time("unheld\(sample)", heldBy: [], &writer), count: 1)
            result.one.record(try time("one\(sample)", heldBy: one, &writer), count: 1)
            result.all.record(try time("all\(sample)", heldBy: clients, &writer), count: 1)
        }
        for number in 0..<Self.stops {
            try prepare("stopped\(number)", heldBy: [clients[number]], &writer)
            setStopped(number, true)
            defer { setStopped(number, false) }
            try timeStopped("stopped\(number)", &writer, &result)
        }
        return result
    }

    private func time(
        _ key: String, heldBy holders: [NearClient], _ writer: inout LineConnection
    ) throws(LoadError) -> Int64 {
        try prepare(key, heldBy: holders, &writer)
        // Let all nodes go back to sleep, so that every kind of write pays for waking them.
        usleep(1_000)
        return try write(key, &writer)
    }

    private func prepare(
        _ key: String, heldBy holders: [NearClient], _ writer: inout LineConnection
    ) throws(LoadError) {
        _ = try write(key, &writer)
        for holder in holders {
            try holder.awaitCopy(key)
            for _ in 0..<Self.readsPerCopy { _ = holder.readMemory(key) }
        }
    }

    /// Writes a key that a stopped node holds, and writes other keys until that is acknowledged.
    private func timeStopped(
        _ key: String, _ writer: inout LineConnection, _ result: inout Result
    ) throws(LoadError) {
        var other = try LineConnection(to: owner, within: NearClient.timeoutSeconds * 1_000)
        let began = monotonicNanoseconds()
        let end = began + Int64(NearClient.timeoutSeconds) * 1_000_000_000
        try writer.send("set \(key) 0 0 \(Self.value.count)", value: Self.value)
        var reply = pollfd(fd: writer.channel.descriptor, events: Int16(POLLIN), revents: 0)
        var number = 0
        while poll(&reply, 1, 1) <= 0, monotonicNanoseconds() < end {
            result.meanwhile.record(try write("other\(number)", &other), count: 1)
            number += 1
        }
        try writer.expectStored(by: owner.name)
        result.stopped.record(monotonicNanoseconds() - began, count: 1)
    }

    /// Stores a key, and returns the nanoseconds until the acknowledgement.
    private func write(_ key: String, _ writer: inout LineConnection) throws(LoadError) -> Int64 {
        let began = monotonicNanoseconds()
        try writer.send("set \(key) 0 0 \(Self.value.count)", value: Self.value)
        try writer.expectStored(by: owner.name)
        return monotonicNanoseconds() - began
    }
}
