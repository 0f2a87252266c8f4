// Per-loop counters, written only by their loop and readable from any thread.
internal import CIntrinsics
internal import CLinux
internal import Glibc

/// The counters of one loop; each has a row in ``Statistic/table``.
enum LoopCounter: Int, CaseIterable {
    /// Connections open now.
    case currentConnections
    /// Connections ever accepted.
    case totalConnections
    /// Connections refused at the limit.
    case rejectedConnections
    /// Successful and failed TLS handshakes.
    case handshakes, handshakeErrors
    /// Open TLS connections of clients that have written.
    case encryptedWriters
    /// Login attempts and failed logins.
    case authCommands, authErrors
    /// Bytes received from clients.
    case bytesRead
    /// Bytes sent to clients.
    case bytesWritten
    /// Times a connection's remaining commands were deferred so that others could run.
    case connectionYields
    /// Reads served from this node's copies of other nodes' hot keys.
    case copyReads
    /// Reads that shared the reply to a request with other clients' reads.
    case sharedReads
    /// Reads that the loop answered from its own copies of hot keys.
    case lockFreeReads
    /// The other reads that it answered without a shard: from a near node's shared memory.
    case regionHits, regionMisses
    /// The estimated number of reads that local programs served from shared memory.
    case nearReads
    /// Copies of other nodes' keys held or being fetched here, and local keys copied to other
    /// nodes.
    case copies, heldKeys
    /// Invalidations of a key's copies, and the times that one had to wait for a read lease to
    /// expire.
    case copyRounds, copyRoundsSuspended
    /// A near node's reads that asked for a copy, and those that the owner refused one.
    case nearFetches, nearFetchesRefused
    /// A near node's copies that an owner invalidated, and those that it gave up by itself.
    case nearInvalidations, nearReleases
    /// The entries in the directory of near nodes' copies, and its memory in bytes.
    case nearHeldKeys, directoryBytes
    /// Near nodes' fetches that were refused by the accounts, and by a full directory.
    case copiesUnprofitable, copiesWithoutRoom
    /// Reads that waited for a fill, and the waits that were given up.
    case fillWaits, fillWaitsUnfilled
    /// Connections closed for being idle.
    case idleKicks
    /// Connections closed because the client stalled or sent too many invalid lines.
    case clientsGivenUp
    /// The time of the loop's last housekeeping tick, in nanoseconds of the node's clock.
    case lastTurn
    /// `flush_all` commands.
    case flushCommands
    /// Commands rejected with a protocol error.
    case protocolErrors
    /// Iterations of the event loop, used to compute the mean batch size.
    case turns
    /// Keys looked up or changed.
    case keys
    /// The longest event loop iteration so far, in nanoseconds.
    case longestTurn
    /// Connections blocked because the client has not read its replies.
    case blockedConnections
    /// Times accepting paused for lack of file descriptors.
    case acceptPauses
    /// Microseconds during which accepting was paused.
    case acceptPausedMicroseconds
    /// 1 while accepting is paused.
    case acceptsPaused
    /// Bytes of receive and reply buffers, as of the last tick.
    case bufferBytes
    /// Client requests forwarded to other nodes.
    case forwardedRequests
    /// Keys that clients of a cluster node asked for, and those of them sent to another node.
    case clientKeys, forwardedKeys
    /// The same two counts for the last second.
    case clientKeyRate, forwardedKeyRate
    /// Keys that clients read from other nodes, and the bytes that copies kept off the network.
    case forwardedReads, savedBytes
    /// Frames received from other nodes' event loops, and the reports about hot keys among them.
    case peerMessages, peerReports
    /// Forwarded requests that were resent after a routing table change.
    case resentRequests
    /// The highest latency of a resent request, in nanoseconds.
    case longestResent
    /// Bytes sent to nodes that are taking over keys from this node, including the items.
    case handOffBytes
    /// The states of keys that were sent to the backup node, and those stored as a backup node.
    case backupsSent, backupsStored
    /// Reads that came to this node as a backup node.
    case backupReads
    /// The replies that wait for the backup node.
    case heldReplies
    /// Requests forwarded to a key's owner, by outcome: answered, refused or unanswered.
    case ownerAnswered, ownerRefused, ownerSilent
    /// Requests forwarded to a node with a copy of the key, by outcome.
    case holderAnswered, holderRefused, holderSilent
    /// Clients' keys that no node could serve, that no owner took, and that got no reply.
    case ownerlessKeys, refusedKeys, unansweredKeys
    /// A near node's commands that no copy answered, by their `CommandOutcome`.
    case sentGetHits, sentGetMisses, sentSets, sentTooLarge, sentNoMemory
    case sentCASHits, sentCASMisses, sentCASBadValues
    case sentTouchHits, sentTouchMisses, sentOtherTouches, sentDeleteHits, sentDeleteMisses
    case sentIncrementHits, sentIncrementMisses, sentDecrementHits, sentDecrementMisses
    /// The highest CPU time of a storage command that grew an index, in nanoseconds.
    case indexGrowthPause
}

/// The groups of commands that have separate latency histograms.
enum CommandGroup: Int, CaseIterable {
    case get, set, touch, delete, arithmetic, metaGet, metaSet, metaDelete, metaArithmetic, other
    /// A pseudo-group for the CPU time of storage commands that grew an index.
    case indexGrowth
}

/// The path that a command took, for latency measurements.
enum CommandPath: Int, CaseIterable {
    /// Handled on this node, measured from the iteration's last `recv` to its last `send`.
    case here
    /// Forwarded to the key's owner or to a holder of a copy, measured until the answer arrives.
    case owner, holder
}

/// Counters and latency histograms of one loop, in raw memory that lives as long as the node.
///
/// `@unchecked Sendable` is safe because only one event loop writes, and every access is a relaxed
/// atomic operation on a single word.
struct LoopCounters: @unchecked Sendable {
    private let words: UnsafeMutablePointer<UInt64>

    /// The number of histogram buckets per power of two, which limits the error to 1/16.
    static let subBuckets = 16
    /// The number of powers of two that a histogram spans, enough for latencies of about 18
    /// minutes.
    static let doublings = 36
    static let histogramWords = doublings * subBuckets

    private static let counterWords = LoopCounter.allCases.count
    private static let wordCount =
        counterWords + CommandPath.allCases.count * CommandGroup.allCases.count * histogramWords
    private static let byteCount = wordCount * MemoryLayout<UInt64>.size

    init() {
        // Fresh pages read as zero, so histograms that are never written use no memory.
        guard let start = kiln_reserve(UInt(Self.byteCount)) else {
            fatalError("could not allocate \(Self.byteCount) bytes for a loop's counters")
        }
        words = start.bindMemory(to: UInt64.self, capacity: Self.wordCount)
    }

    /// Frees the memory; the counters must not be used afterwards.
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

    /// Sets a gauge or resets a maximum.
    func set(_ counter: LoopCounter, to value: UInt64) {
        kiln_store_relaxed(words + counter.rawValue, value)
    }

    /// Resets the counters that track a maximum.
    func resetMaxima() {
        for (counter, kind) in Statistic.loopCounters where kind == .maximum {
            set(counter, to: 0)
        }
    }

    subscript(_ counter: LoopCounter) -> UInt64 {
        kiln_load_relaxed(words + counter.rawValue)
    }

    /// Records that `count` commands of `group` each took `nanoseconds`.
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

    /// Returns the bucket counts of `group`.
    func histogram(_ group: CommandGroup, _ path: CommandPath = .here) -> [UInt64] {
        let start = start(group, path)
        return (0..<Self.histogramWords).map { kiln_load_relaxed(start + $0) }
    }

    /// Adds the bucket counts of `group` to `sum`.
    func addHistogram(_ group: CommandGroup, _ path: CommandPath, to sum: inout [UInt64]) {
        let start = start(group, path)
        for bucket in sum.indices { sum[bucket] &+= kiln_load_relaxed(start + bucket) }
    }

    /// Returns a latency's bucket on a log-linear scale, as in HdrHistogram.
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
