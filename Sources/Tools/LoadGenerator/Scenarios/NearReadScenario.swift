// Measures how many reads near nodes answer, and how many messages the cluster pays for that.
import Primitives
public import ToolClient

/// Simulates application machines that read and write Zipf-distributed keys through near nodes.
///
/// One thread drives all machines in steps. Every value holds the step that wrote it, and a step
/// ends when all its replies have arrived. A read is therefore stale if it returns an earlier step
/// than the key's last write before the current step.
public struct NearReadScenario {
    /// The share of writes, and the keys that they go to.
    public struct Mix: Equatable, Sendable {
        /// The part of a mix that is measured.
        public enum Phase: String, Sendable {
            /// The operations after the near nodes have adapted to the mix.
            case steady
            /// The first operations after writes rise sharply on full near nodes.
            case rise
            /// The operations after the near nodes have adapted to that rise.
            case afterRise = "after_rise"
        }

        /// The fraction of operations that are writes.
        public var writeShare: Double
        /// True if the most written keys are also the most read ones.
        public var hasSameKeys: Bool
        /// The part that is measured.
        public var phase = Phase.steady

        /// The mixes of a run, in order.
        ///
        /// The first two start with empty near nodes, and the last two repeat the first on full
        /// ones.
        public static let all = [
            Mix(writeShare: 0.5, hasSameKeys: true), Mix(writeShare: 0.2, hasSameKeys: true),
            Mix(writeShare: 0.05, hasSameKeys: false), Mix(writeShare: 0.01, hasSameKeys: true),
            Mix(writeShare: 0.05, hasSameKeys: true),
            Mix(writeShare: 0.5, hasSameKeys: true, phase: .rise),
            Mix(writeShare: 0.5, hasSameKeys: true, phase: .afterRise),
        ]
    }

    /// The measurements of one mix.
    public struct Row: Sendable {
        /// The mix.
        public let mix: Mix
        /// The numbers of operations, and of reads among them.
        public var operations = 0, reads = 0
        /// The reads that a copy answered, from shared memory and through the socket.
        public var memoryReads = 0, socketReads = 0
        /// The messages between nodes, without periodic load reports.
        public var messages = 0

        /// The fraction of reads that did not leave their machine.
        public var localShare: Double { Double(memoryReads + socketReads) / Double(max(1, reads)) }
        /// The messages per operation, which is 2 if every operation is forwarded.
        public var messagesPerOperation: Double { Double(messages) / Double(max(1, operations)) }
    }

    /// The result of a run.
    public struct Result: Sendable {
        /// The limit on messages per operation: copies may add 5 % to the cost of forwarding.
        public static let messageLimit = 2.1

        /// One row for each mix.
        public var rows: [Row] = []
        /// The numbers of stale reads and of misses, including those of the warm-up.
        public var staleReads = 0, misses = 0
        /// The fraction of reads that must be local while writes go to other keys.
        public let leastLocalShare: Double
    }

    /// The number of keys.
    public var keys = 1_000_000
    /// The exponent of the Zipf distribution.
    public var exponent = 0.99
    /// The operations of each machine before the mix with writes on other keys.
    public var warmUpOperations = 1_000_000
    /// The measured operations of each machine in each mix.
    public var operations = 10_000
    /// The fraction of reads that must be local while writes go to other keys.
    public var leastLocalShare = 0.7

    private static let valueBytes = 100
    /// The operations per machine and step while nothing is measured, to save CPU time.
    ///
    /// Measurements send one at a time, because pipelined requests would share messages.
    private static let pipelineDepth = 200
    /// The unmeasured operations before each other mix, as a multiple of ``operations``.
    private static let settlingFactor = 4
    /// The unmeasured operations after the rise of writes, as a multiple of ``operations``.
    private static let recoveryFactor = 20

    private let owners: [ServerTarget]
    private let paths: [String]

    /// Creates a scenario for a cluster of `owners` and the near nodes with sockets at `paths`.
    public init(owners: [ServerTarget], paths: [String]) {
        self.owners = owners
        self.paths = paths
    }

    /// Stores all keys, warms the near nodes up, and measures each mix.
    public func run(onProgress: (ProgressSnapshot) -> Void) throws(LoadError) -> Result {
        var machines = Machines(keys: keys, exponent: exponent)
        for path in paths { machines.clients.append(try NearClient(path: path)) }
        var progress = Progress()
        try machines.load { progress.show("loading", $0, of: keys, onProgress) }
        var result = Result(leastLocalShare: leastLocalShare)
        for (number, mix) in Mix.all.enumerated() {
            let name = "mix \(number + 1)/\(Mix.all.count)"
            let unmeasured = unmeasuredOperations(before: mix)
            var row = Row(mix: mix)
            for done in stride(from: 0, to: unmeasured, by: Self.pipelineDepth) {
                try machines.step(min(Self.pipelineDepth, unmeasured - done), &row)
                progress.show("\(name), warm-up", done, of: unmeasured, onProgress)
            }
            row = Row(mix: mix)
            let before = try counters()
            for done in 0..<operations {
                try machines.step(1, &row)
                progress.show(name, done, of: operations, onProgress)
            }
            let after = try counters()
            row.messages = after.messages - before.messages
            row.socketReads = after.copyReads - before.copyReads
            result.rows.append(row)
        }
        (result.staleReads, result.misses) = (machines.staleReads, machines.misses)
        return result
    }

    private func unmeasuredOperations(before mix: Mix) -> Int {
        switch mix.phase {
        case .steady: mix.hasSameKeys ? Self.settlingFactor * operations : warmUpOperations
        case .rise: 0
        case .afterRise: Self.recoveryFactor * operations
        }
    }

    /// Returns the messages that all nodes have received, and the near nodes' reads of copies.
    private func counters() throws(LoadError) -> (messages: Int, copyReads: Int) {
        var (messages, copyReads) = (0, 0)
        let near = paths.map { ServerTarget(name: $0, location: .unix(path: $0)) }
        for target in owners + near {
            var connection = try LineConnection(
                to: target, within: NearClient.timeoutSeconds * 1_000)
            try connection.send("stats cluster\r\n")
            while case let line = try connection.readReply(), line != "END" {
                let words = line.split(separator: " ")
                guard words.count == 3, let count = Int(words[2]) else { continue }
                switch words[1] {
                case "cluster_peer_messages": messages += count
                case "cluster_peer_reports": messages -= count
                case "cluster_copy_reads" where near.contains(target): copyReads += count
                default: break
                }
            }
        }
        return (messages, copyReads)
    }

    /// Limits updates of the progress line to one a second.
    private struct Progress {
        private var phase = ""
        private var shownAt: Int64 = 0
        private var shownCount = 0

        mutating func show(
            _ name: String, _ done: Int, of planned: Int, _ report: (ProgressSnapshot) -> Void
        ) {
            let now = monotonicNanoseconds()
            if name != phase { (phase, shownAt, shownCount) = (name, now, 0) }
            guard now - shownAt >= 1_000_000_000 else { return }
            let rate = Double(done - shownCount) * 1e9 / Double(now - shownAt)
            (shownAt, shownCount) = (now, done)
            report(
                ProgressSnapshot(
                    phase: name, requests: UInt64(done), plannedRequests: UInt64(planned),
                    lastSecondRate: rate))
        }
    }

    /// The clients of all near nodes, and the values that they must read.
    private struct Machines {
        private struct Request {
            var key: Int
            var isWrite: Bool
        }

        var clients: [NearClient] = []
        private(set) var (staleReads, misses) = (0, 0)
        private let sampler: ZipfSampler
        private var random = SeededGenerator(seed: 1)
        /// The last finished step in which each key was written.
        private var written: [UInt64]
        private var stepNumber: UInt64 = 0

        init(keys: Int, exponent: Double) {
            sampler = ZipfSampler(count: UInt64(keys), exponent: exponent)
            written = Array(repeating: 0, count: keys)
        }

        /// Stores every key.
        mutating func load(onProgress: (Int) -> Void) throws(LoadError) {
            for first in stride(from: 0, to: written.count, by: pipelineDepth) {
                let keys = first..<min(written.count, first + pipelineDepth)
                let requests = keys.map { Request(key: $0, isWrite: true) }
                try send(requests, clients[0])
                try receive(requests, clients[0])
                onProgress(first)
            }
        }

        /// Runs `count` operations on every machine.
        mutating func step(_ count: Int, _ row: inout Row) throws(LoadError) {
            stepNumber += 1
            var sent: [[Request]] = []
            for client in clients {
                let requests = (0..<count).compactMap { _ in draw(for: client, &row) }
                try send(requests, client)
                sent.append(requests)
            }
            for (client, requests) in zip(clients, sent) { try receive(requests, client) }
            for request in sent.joined() where request.isWrite { written[request.key] = stepNumber }
        }

        /// Draws an operation, and returns nil if shared memory has answered it.
        private mutating func draw(for client: NearClient, _ row: inout Row) -> Request? {
            let rank = Int(sampler.next(using: &random))
            row.operations += 1
            if random.unit() < row.mix.writeShare {
                let key = row.mix.hasSameKeys ? rank : (rank + written.count / 2) % written.count
                return Request(key: key, isWrite: true)
            }
            row.reads += 1
            guard let value = client.readMemory("k\(rank)") else {
                return Request(key: rank, isWrite: false)
            }
            row.memoryReads += 1
            check(value, of: rank)
            return nil
        }

        private func send(_ requests: [Request], _ client: NearClient) throws(LoadError) {
            guard !requests.isEmpty else { return }
            var bytes: [UInt8] = []
            for request in requests {
                guard request.isWrite else {
                    bytes += "get k\(request.key)\r\n".utf8
                    continue
                }
                bytes += "set k\(request.key) 0 0 \(valueBytes)\r\n".utf8
                withUnsafeBytes(of: (stepNumber, UInt64(request.key))) { bytes += $0 }
                bytes += repeatElement(0, count: valueBytes - 16)
                bytes += "\r\n".utf8
            }
            try client.connection.send(bytes)
        }

        private mutating func receive(_ requests: [Request], _ client: NearClient) throws(LoadError)
        {
            for request in requests {
                guard !request.isWrite else {
                    try client.connection.expectStored(by: client.path)
                    continue
                }
                guard let item = try client.connection.item("k\(request.key)") else {
                    misses += 1
                    continue
                }
                guard item.value.count == valueBytes else {
                    throw .unexpectedReply(server: client.path, reply: "a value of another size")
                }
                item.value.withUnsafeBytes { check($0, of: request.key) }
            }
        }

        /// Counts a value as stale if it is older than the key's last write, or of another key.
        private mutating func check(_ value: UnsafeRawBufferPointer, of key: Int) {
            let isCurrent =
                value.count == valueBytes && value.loadUnaligned(as: UInt64.self) >= written[key]
                && value.loadUnaligned(fromByteOffset: 8, as: UInt64.self) == UInt64(key)
            if !isCurrent { staleReads += 1 }
        }
    }
}
