// The messages with which one node collects the hot keys of all nodes, to show them to an operator.
public import Primitives

extension CoherenceMessage {
    /// A request for a node's hot keys.
    public struct Inquiry: Equatable, Sendable {
        /// The request number, chosen by the requester.
        public var number: UInt64
        /// The maximum number of keys in the answer.
        public var count = 0
        /// The order of the keys: 0 by operations, 1 by bytes, 2 by writes.
        public var order: UInt64 = 0
        /// The seconds of history to report, or 0 for the latest measurement window.
        public var historySeconds = 0
        /// The only key to report; empty for all keys.
        public var key: [UInt8] = []
        /// The prefix to report usage for, or nil if the request is for hot keys.
        public var usagePrefix: [UInt8]?

        /// Creates a request.
        public init(number: UInt64) {
            self.number = number
        }
    }

    /// A node's reply to a query about its hot keys or its usage by prefix.
    public struct Account: Equatable, Sendable {
        /// The request number of the query that this replies to.
        public var number: UInt64
        /// The human-readable report on a single key, or empty if the query was for all keys.
        public var text: [UInt8] = []
        /// The load of the node.
        public var load = Load()
        /// The busiest keys that the node owns.
        public var keys: [Key] = []
        /// The node's latest decisions to copy or stop copying hot keys, newest first.
        public var decisions: [Decision] = []
        /// The requested usage: first the total for the prefix, then a row for each sub-prefix.
        public var usage: [PrefixUsage] = []

        /// Creates an empty reply to the query with this number.
        public init(number: UInt64) {
            self.number = number
        }
    }

    /// A node's recent request rates and its memory use.
    public struct Load: Equatable, Sendable {
        /// The length of the window over which rates are measured.
        public var milliseconds = 0
        /// Operations per second.
        public var operations = 0.0
        /// Bytes per second.
        public var bytes = 0.0
        /// Hits per second.
        public var hits = 0.0
        /// Misses per second.
        public var misses = 0.0
        /// The mean number of requests per sample.
        public var samplingPeriod = 1.0
        /// The number of client connections.
        public var connections = 0
        /// Bytes of stored items.
        public var liveBytes = 0
        /// The memory limit for items, in bytes.
        public var limitBytes = 0
        /// The fraction of time that each event loop was busy.
        public var loops: [Double] = []
        /// The number of soft answers since the node started.
        public var softAnswers = 0
        /// The number of deletes that the node owes now.
        public var owedDeletes = 0
        /// The keys per second that the node's clients ask for, and those that it forwards.
        public var (clientKeys, forwardedKeys) = (0, 0)
        /// The reads of a near node's clients; nil for other nodes.
        public var near: NearLoad?
        /// The waits of this node's writes, by holder.
        public var writeWaits: [WriteWaits] = []
        /// The node's own problems, one bit each.
        public var concerns: UInt64 = 0
        /// The node's recent failures.
        public var health: NodeHealth?
        /// The node's guests that have a problem.
        public var guests: [GuestNote] = []

        /// Creates a load report with no traffic.
        public init() {}
    }

    /// A decision to start copying a hot key, to stop copying it, or not to copy it.
    public struct Decision: Equatable, Sendable {
        /// The time, in seconds since 1970.
        public var unixSeconds: Int64
        /// The key.
        public var key: [UInt8]
        /// The action: `promote`, `demote` or `hold-back`.
        public var action: String
        /// The number of nodes that should serve the key, including the owner.
        public var copies: Int
        /// The measurements that led to the decision, as human-readable text.
        public var reason: String

        /// Creates a decision.
        public init(
            unixSeconds: Int64, key: [UInt8], action: String, copies: Int, reason: String
        ) {
            self.unixSeconds = unixSeconds
            self.key = key
            self.action = action
            self.copies = copies
            self.reason = reason
        }
    }
}

extension CoherenceMessage.Account {
    /// A key and its cluster-wide traffic, as per-second rates.
    public struct Key: Equatable, Sendable {
        /// The key.
        public var key: [UInt8]
        /// Reads per second.
        public var reads = 0.0
        /// Requests per second that could change the item.
        public var writes = 0.0
        /// Hits per second.
        public var hits = 0.0
        /// Hits per second that took no lock.
        public var lockFreeHits = 0.0
        /// Misses per second.
        public var misses = 0.0
        /// Bytes of values transferred per second.
        public var bytes = 0.0
        /// The maximum sampling error of the operation rate.
        public var error = 0.0
        /// A bit mask of the connections that requested the key; several connections may share a
        /// bit.
        public var clients: UInt64 = 0
        /// The key's state in the promotion policy.
        public var state = ""
        /// The time at which the key entered its current ``state``, in seconds since 1970.
        public var since: Int64 = 0
        /// True if an operator pinned the key, so that it has copies regardless of its traffic.
        public var isPinned = false
        /// The size of the value, or nil if there is no item.
        public var valueBytes: Int?
        /// Seconds until the item expires; nil if it never does.
        public var secondsLeft: Int?
        /// Nodes that have copies, besides the owner.
        public var holders: [Holder] = []

        /// Creates an entry with all rates zero.
        public init(_ key: [UInt8]) {
            self.key = key
        }
    }

    /// A node with a copy.
    public struct Holder: Equatable, Sendable {
        /// The node's ID.
        public var node: NodeID
        /// The reads per second that the holder serves.
        public var reads: Double

        /// Creates a holder.
        public init(_ node: NodeID, reads: Double) {
            self.node = node
            self.reads = reads
        }
    }
}
