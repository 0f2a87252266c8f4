// The messages that nodes exchange about copies of hot keys.
public import Primitives

/// A message between an owner and a node that holds or requests copies of its keys.
public struct CoherenceMessage: Equatable, Sendable {
    /// The sending node.
    public var sender: NodeID
    /// The message's kind and payload.
    public var body: Body

    /// Creates a message.
    public init(sender: NodeID, body: Body) {
        self.sender = sender
        self.body = body
    }

    /// The kinds of messages.
    public enum Body: Equatable, Sendable {
        /// A holder asks for a read lease.
        case renewal(Renewal)
        /// The owner grants a read lease.
        case lease(Lease)
        /// The owner tells a holder to invalidate its copy of a key.
        case invalidation(Invalidation)
        /// The holder has invalidated its copy.
        case acknowledged(Invalidation)
        /// A holder asks for a copy.
        case fetch(Fetch)
        /// The owner replies to a request for a copy.
        case copy(Copy)
        /// The owner ends a read lease session, so the holder must drop that session's copies.
        case recall(session: UInt64)
        /// The holder confirms that it has dropped all copies from a recalled session.
        case forgotten(session: UInt64)
        /// The owner tells a near node to drop only the copies of flushed prefixes.
        case prefixRecall(PrefixRecall)
        /// The near node has dropped those copies, and its session continues.
        case prefixesDropped(session: UInt64)
        /// The owner announces its hot keys and the nodes that should hold copies.
        case hotKeys([HotKey])
        /// A node tells an owner how many reads it has served for that owner's keys.
        case heat(Heat)
        /// A node asks another node for its hot keys, to show them to an operator.
        case inquiry(Inquiry)
        /// A node's reply to a query about its hot keys or its usage by prefix.
        case account(Account)
        /// The owner reports its latest decisions about hot keys.
        case decided([Decision])
        /// A node asks to be notified when this key's fill lease ends.
        case fillAwaited(KeyHash)
        /// A guest asks the same with the key, so that the owner can check its prefix.
        case fillOfKeyAwaited([UInt8])
        /// The owner reports that a fill lease has ended; `wasHeld` is false if the key had no
        /// lease when the node asked.
        case fillOver(KeyHash, wasHeld: Bool)
        /// A node tells the owner that the client holding a fill lease has disconnected.
        case fillGivenUp(KeyHash, request: UInt64)
        /// The same for a lease that a plain read has taken.
        case missGivenUp(KeyHash, by: Caller)
        /// A read that has missed got its value from a shared fetch, so its client saw no miss.
        case missUnseen(KeyHash, by: Caller)
        /// An owner tells the others that the misses of a pattern of keys are filled.
        case filledPattern(FilledPattern)
        /// A node tells the owners that a process has sent a flush.
        case flushSent(process: UInt32)
        /// A near node has dropped these copies.
        case release(NearRelease)
        /// The owner still lists the near node for these keys of a release, which came too late.
        case retained(NearRelease)
    }

    /// A holder's request for a read lease.
    public struct Renewal: Equatable, Sendable {
        /// The holder's boot ID.
        public var bootID: UInt64
        /// The session that the holder's copies belong to, or 0 if there is none.
        public var session: UInt64
        /// The holder's clock reading when it sent the request.
        public var clock: Instant
        /// True if the holder is a near node that keeps its session when it acknowledges late.
        public var isNear = false
        /// True if the holder answers a ``PrefixRecall``.
        public var dropsPrefixes = false

        /// Creates a request.
        public init(bootID: UInt64, session: UInt64, clock: Instant) {
            self.bootID = bootID
            self.session = session
            self.clock = clock
        }
    }

    /// An owner's reply that grants or extends a read lease.
    public struct Lease: Equatable, Sendable {
        /// The session number and the duration of the lease.
        public var grant: ReadSessions.Grant
        /// The holder's clock, as sent in the request.
        public var echo: Instant

        /// Creates a reply that grants a lease.
        public init(grant: ReadSessions.Grant, echo: Instant) {
            self.grant = grant
            self.echo = echo
        }
    }

    /// An owner's request to invalidate a copy, which the holder echoes as its acknowledgement.
    public struct Invalidation: Equatable, Sendable {
        /// The read lease session in which the copy was fetched.
        public var session: UInt64
        /// The ID that the owner uses to match acknowledgements to this invalidation.
        public var id: UInt64
        /// The key's hash.
        public var hash: KeyHash
        /// In a near node's acknowledgement, the number of reads that its copy answered.
        public var reads = 0

        /// Creates a request.
        public init(session: UInt64, id: UInt64, hash: KeyHash) {
            self.session = session
            self.id = id
            self.hash = hash
        }
    }

    /// An owner's request to drop the copies of the keys with some prefixes.
    public struct PrefixRecall: Equatable, Sendable {
        /// The maximum number of prefixes; an owner recalls the whole session for more.
        static let limit = 64

        /// The read lease session in which the copies were fetched.
        public var session: UInt64
        /// The flushed prefixes.
        public var prefixes: [[UInt8]]

        /// Creates a request.
        public init(session: UInt64, prefixes: [[UInt8]]) {
            self.session = session
            self.prefixes = prefixes
        }

        /// Returns true if a key has one of the prefixes.
        public func covers(_ key: some Collection<UInt8>) -> Bool {
            prefixes.contains { key.starts(with: $0) }
        }
    }

    /// A holder's request for a copy.
    public struct Fetch: Equatable, Sendable {
        /// The fetch number, chosen by the holder.
        public var number: UInt64
        /// The read lease session that the copy will belong to.
        public var session: UInt64
        /// The key.
        public var key: [UInt8]

        /// Creates a request.
        public init(number: UInt64, session: UInt64, key: [UInt8]) {
            self.number = number
            self.session = session
            self.key = key
        }
    }

    /// An owner's reply to a request for a copy.
    public struct Copy: Equatable, Sendable {
        /// The number of the fetch being answered.
        public var number: UInt64
        /// The read lease session that the copy belongs to.
        public var session: UInt64
        /// The key.
        public var key: [UInt8]
        /// The item, or nil if the holder must not keep a copy.
        public var item: Item?

        /// Creates a reply to a request for a copy.
        public init(number: UInt64, session: UInt64, key: [UInt8], item: Item? = nil) {
            self.number = number
            self.session = session
            self.key = key
            self.item = item
        }
    }

    /// An item as it is sent between nodes.
    public struct Item: Equatable, Sendable {
        /// The item's version.
        public var version: Version
        /// The client's flags.
        public var flags: UInt32
        /// The CAS chosen by the client, or 0 if there is none.
        public var clientCAS: UInt64
        /// The nanoseconds until the item expires, or nil if it never does.
        public var nanosecondsLeft: Int64?
        /// The item's value.
        public var value: [UInt8]
        /// True if the client sent the key in base64, so replies must use base64 too.
        public var hasBinaryKey: Bool

        /// Creates an item.
        public init(
            version: Version, flags: UInt32, clientCAS: UInt64, nanosecondsLeft: Int64?,
            value: [UInt8], hasBinaryKey: Bool = false
        ) {
            self.hasBinaryKey = hasBinaryKey
            self.version = version
            self.flags = flags
            self.clientCAS = clientCAS
            self.nanosecondsLeft = nanosecondsLeft
            self.value = value
        }
    }

    /// A hot key, and the nodes that should have copies.
    public struct HotKey: Equatable, Sendable {
        /// The key's hash.
        public var hash: KeyHash
        /// Nodes that should have copies, besides the owner.
        public var holders: [NodeID]

        /// Creates an entry.
        public init(hash: KeyHash, holders: [NodeID]) {
            self.hash = hash
            self.holders = holders
        }
    }

    /// A load report: the operations that a node served in the last quarter of a second.
    public struct Heat: Equatable, Sendable {
        /// The sender's traffic for one key that the receiver owns.
        public struct Key: Equatable, Sendable {
            /// The key.
            public var key: [UInt8]
            /// Reads of the key.
            public var reads: Double
            /// Reads that were hits.
            public var hits: Double
            /// Bytes of the replies.
            public var bytes: Double
            /// Hits that took no lock.
            public var lockFreeHits: Double

            /// Creates an entry.
            public init(
                key: [UInt8], reads: Double, hits: Double, bytes: Double, lockFreeHits: Double = 0
            ) {
                self.lockFreeHits = lockFreeHits
                self.key = key
                self.reads = reads
                self.hits = hits
                self.bytes = bytes
            }
        }

        /// The sender's traffic for one arc that the receiver owns.
        public struct Arc: Equatable, Sendable {
            /// The arc's index in the routing table.
            public var arc: Int
            /// Reads answered from copies.
            public var reads: Double

            /// Creates an entry.
            public init(arc: Int, reads: Double) {
                self.arc = arc
                self.reads = reads
            }
        }

        /// The total number of operations that the sender served.
        public var operations: Double
        /// The total size of the sender's replies, in bytes.
        public var bytes: Double
        /// The sender's busiest keys among those that the receiver owns.
        public var keys: [Key]
        /// The receiver's arcs for which the sender served reads.
        public var arcs: [Arc]
        /// The epoch of the routing table that the arc indexes refer to.
        public var tableEpoch: UInt64

        /// Creates a report.
        public init(
            operations: Double, bytes: Double, keys: [Key], arcs: [Arc] = [],
            tableEpoch: UInt64 = 0
        ) {
            self.arcs = arcs
            self.tableEpoch = tableEpoch
            self.operations = operations
            self.bytes = bytes
            self.keys = keys
        }
    }
}
