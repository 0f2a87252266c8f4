// What a loop counts: words that it alone writes and anybody may read.
internal import CIntrinsics
internal import CLinux
internal import Glibc

/// The counters of one loop.
enum LoopCounter: Int, CaseIterable {
    /// Connections open now.
    case currentConnections
    /// Connections ever accepted.
    case totalConnections
    /// Connections refused at the limit.
    case rejectedConnections
    /// TLS handshakes that succeeded, and that failed.
    case handshakes, handshakeErrors
    /// Passwords that were judged, and that were wrong.
    case authCommands, authErrors
    /// Bytes received from clients.
    case bytesRead
    /// Bytes sent to clients.
    case bytesWritten
    /// Turns in which a connection was left with commands unread, for the others' sake.
    case connectionYields
    /// Keys read from copies of other nodes' keys.
    case copyReads
    /// Reads that programs of this machine have answered themselves, from memory that they share
    /// with the node; estimated.
    case nearReads
    /// Copies of other nodes' keys and fetches of them in the loop's part of the shards; keys there
    /// of which other nodes have copies.
    case copies, heldKeys
    /// Rounds that ended all copies of a key, and how often one had to wait for a lease to run out.
    case copyRounds, copyRoundsSuspended
    /// Connections closed for being idle.
    case idleKicks
    /// Connections closed because their clients let the node wait, or made nothing but errors.
    case clientsGivenUp
    /// The time of the loop's last upkeep, in nanoseconds of the node's clock.
    case lastTurn
    /// `flush_all` commands.
    case flushCommands
    /// Commands refused because of the protocol.
    case protocolErrors
    /// Turns taken, for the mean batch.
    case turns
    /// Keys looked up or changed.
    case keys
    /// Longest turn so far, in nanoseconds.
    case longestTurn
    /// Connections waiting for a client to read.
    case blockedConnections
    /// Times accepting had to stop for want of descriptors.
    case acceptPauses
    /// Microseconds spent so.
    case acceptPausedMicroseconds
    /// 1 while it is stopped.
    case acceptsPaused
    /// Bytes of receive and reply buffers, as of the last tick.
    case bufferBytes
    /// Requests sent to other nodes for clients.
    case forwardedRequests
    /// Those sent again after a change of the table.
    case resentRequests
    /// The longest that one of them took until its answer, in nanoseconds.
    case longestResent
    /// Bytes sent to the next owners of arcs, their items among them.
    case handOffBytes
    /// Requests that owners have answered, have not executed, or have left without an answer.
    case ownerAnswered, ownerRefused, ownerSilent
    /// The same of requests sent to a node with a copy instead.
    case holderAnswered, holderRefused, holderSilent
    /// Most processor time of a storage command that made an index grow, in nanoseconds.
    case indexGrowthPause
}

/// Commands whose latency is told apart.
enum CommandGroup: Int, CaseIterable {
    case get, set, touch, delete, arithmetic, metaGet, metaSet, metaDelete, metaArithmetic, other
    /// No command of its own: storage commands that made an index grow, in processor time.
    case indexGrowth

    /// True if a reply may hold a value, and be of any length.
    var mayReturnValue: Bool { self == .get || self == .metaGet || self == .touch }
}

/// The node whose time a latency measures.
enum CommandPath: Int, CaseIterable {
    /// This node's: from a turn's last `recv` to its last `send`.
    case here
    /// That of a request to the key's owner, or to a node with a copy, until its answer.
    case owner, holder
}

/// Counters and latency histograms of one loop, in raw memory that lives as long as the node.
///
/// `@unchecked Sendable`: one loop writes, others read single words, all by relaxed atomic
/// accesses.
struct LoopCounters: @unchecked Sendable {
    private let words: UnsafeMutablePointer<UInt64>

    /// Histogram buckets to a doubling; an estimate is at most 1/16 too high.
    static let subBuckets = 16
    /// Doublings covered: up to about 18 minutes.
    static let doublings = 36
    static let histogramWords = doublings * subBuckets

    private static let counterWords = LoopCounter.allCases.count
    private static let wordCount =
        counterWords + CommandPath.allCases.count * CommandGroup.allCases.count * histogramWords
    private static let byteCount = wordCount * MemoryLayout<UInt64>.size

    init() {
        // Zero as the system gives it: pages of histograms that nobody writes take no memory.
        guard let start = kiln_reserve(UInt(Self.byteCount)) else {
            fatalError("the system refused \(Self.byteCount) bytes for a loop's counters")
        }
        words = start.bindMemory(to: UInt64.self, capacity: Self.wordCount)
    }

    /// Gives the memory back; nobody may count any more.
    func release() { munmap(words, Self.byteCount) }

    @inline(__always)
    func add(_ counter: LoopCounter, _ amount: Int) {
        let word = words + counter.rawValue
        kiln_store_relaxed(word, kiln_load_relaxed(word) &+ UInt64(bitPattern: Int64(amount)))
    }

    func raise(_ counter: LoopCounter, to value: UInt64) {
        let word = words + counter.rawValue
        if kiln_load_relaxed(word) < value { kiln_store_relaxed(word, value) }
    }

    /// Sets a counter that is a size, or begins a maximum anew.
    func set(_ counter: LoopCounter, to value: UInt64) {
        kiln_store_relaxed(words + counter.rawValue, value)
    }

    /// Begins the counters anew that hold a highest value.
    func resetMaxima() {
        for counter in [LoopCounter.longestTurn, .longestResent, .indexGrowthPause] {
            set(counter, to: 0)
        }
    }

    subscript(_ counter: LoopCounter) -> UInt64 {
        kiln_load_relaxed(words + counter.rawValue)
    }

    /// Notes that `count` commands of `group` took `nanoseconds`.
    func record(
        _ group: CommandGroup, _ path: CommandPath = .here, nanoseconds: UInt64, count: Int
    ) {
        let word = start(group, path) + Self.bucket(nanoseconds)
        kiln_store_relaxed(word, kiln_load_relaxed(word) &+ UInt64(count))
    }

    private func start(_ group: CommandGroup, _ path: CommandPath) -> UnsafeMutablePointer<UInt64> {
        let histogram = path.rawValue * CommandGroup.allCases.count + group.rawValue
        return words + (Self.counterWords + histogram * Self.histogramWords)
    }

    /// Returns the hits of each bucket of `group`.
    func histogram(_ group: CommandGroup, _ path: CommandPath = .here) -> [UInt64] {
        let start = start(group, path)
        return (0..<Self.histogramWords).map { kiln_load_relaxed(start + $0) }
    }

    /// Adds how often each bucket of `group` was hit.
    func addHistogram(_ group: CommandGroup, _ path: CommandPath, to sum: inout [UInt64]) {
        let start = start(group, path)
        for bucket in sum.indices { sum[bucket] &+= kiln_load_relaxed(start + bucket) }
    }

    /// The bucket of a latency: log-linear, as HdrHistogram's.
    static func bucket(_ nanoseconds: UInt64) -> Int {
        guard nanoseconds >= UInt64(subBuckets) else { return Int(nanoseconds) }
        let log = 63 - nanoseconds.leadingZeroBitCount
        let sub = Int(nanoseconds >> UInt64(log - 4)) & (subBuckets - 1)
        return min(histogramWords - 1, (log - 3) * subBuckets + sub)
    }

    /// The highest latency that falls into a bucket, in nanoseconds.
    static func upperBound(ofBucket bucket: Int) -> UInt64 {
        guard bucket >= subBuckets else { return UInt64(bucket) }
        let log = bucket / subBuckets + 3
        let sub = UInt64(bucket % subBuckets)
        return (UInt64(subBuckets) + sub + 1) << UInt64(log - 4) - 1
    }
}
