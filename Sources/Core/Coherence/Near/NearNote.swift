// What a near node and an owner say about copies in the frames of ordinary requests and replies.
//
// A near node asks for a copy in the frame of the read itself, and takes the value from the read's
// reply. A copy therefore costs no message of its own, and its value is sent once.
public import Primitives

/// The part of a request or reply frame that concerns a near node's copies.
public struct NearNote: Equatable, Sendable {
    /// The maximum number of fetches or grants, which keeps a note below 64 KiB.
    public static let limit = 128

    /// In a request: the keys that the near node wants to keep.
    public var fetches: [NearFetch] = []
    /// In a request: the copy that the near node has dropped because the request changes its key.
    public var release: NearRelease?
    /// In a reply: the owner's answer to each fetch.
    public var grants: [NearGrant] = []
    /// In a request: the only part of the reply that is wanted.
    public var piece: ReplyPiece?
    /// The first attempt of the request's write, which any node may note.
    public var repeated: RepeatedWrite?

    /// Creates an empty note.
    public init() {}
}

/// A range of the bytes of a read's reply; the first is cut only if the read is granted a copy.
public struct ReplyPiece: Equatable, Sendable {
    /// The offset of the first byte.
    public var start: Int
    /// The most bytes.
    public var count: Int

    /// Creates a range.
    public init(start: Int, count: Int) { (self.start, self.count) = (start, count) }
}

/// A near node's request to keep a copy of a key that the same frame reads.
public struct NearFetch: Equatable, Sendable {
    /// The position of the fetch among the near node's fetches and releases.
    public var number: UInt64 = 0
    /// The read lease session that the copy will belong to.
    public var session: UInt64
    /// The key.
    public var key: [UInt8]
    /// True if the near node also wants to remember that the key is absent.
    public var keepsMiss = false
    /// True if the key is hot or pinned, so that the owner's accounts are more lenient.
    public var isHot = false
    /// True if the read should be refused while its key is about to change, and is then repeated.
    public var awaitsChange = false

    /// The size from which a value costs more to send than its copy costs to invalidate.
    public static let largeBytes = 32 << 10

    /// Creates a request.
    public init(session: UInt64, key: [UInt8]) {
        self.session = session
        self.key = key
    }
}

/// The reason why an owner lets a near node keep no copy.
public enum NearRefusal: UInt8, Sendable {
    /// The owner does not serve the key now, or the near node's session gets no copies.
    case unavailable
    /// The key has no item.
    case absent
    /// The item is being written or filled, or is marked as stale.
    case changing
    /// The value does not fit in a region; only an owner of 0.5.0 says so.
    case tooLarge
    /// The item is about to expire, or to be refreshed early.
    case expiring
    /// A prefix rule forbids copies of the key.
    case forbidden
    /// Recent copies of the key cost more invalidations than they saved reads.
    case unprofitable
    /// The owner's directory has no room for another key.
    case directoryFull
}

/// An owner's answer to a fetch: everything about the item except its value.
public struct NearGrant: Equatable, Sendable {
    /// The things that a near node can be allowed to keep.
    public enum Kind: UInt8, Sendable {
        /// Nothing.
        case refused
        /// The value in the reply.
        case value
        /// The fact that the key is absent.
        case miss
    }

    /// The number of the fetch.
    public var number: UInt64
    /// The key's hash.
    public var hash: KeyHash
    /// The thing that the near node may keep.
    public var kind = Kind.refused
    /// The reason, if the near node may keep nothing.
    public var refusal = NearRefusal.unavailable
    /// The client's flags.
    public var flags: UInt32 = 0
    /// The CAS unique that clients see.
    public var cas: UInt64 = 0
    /// The nanoseconds until the item expires, or nil if it never does.
    public var nanosecondsLeft: Int64?
    /// The size of the value.
    public var valueCount = 0
    /// True if the client sent the key in base64.
    public var hasBinaryKey = false

    /// Creates a refusal.
    public init(number: UInt64, hash: KeyHash) {
        self.number = number
        self.hash = hash
    }
}

/// A near node's notice that it neither has nor awaits copies of some keys.
public struct NearRelease: Equatable, Sendable {
    /// The maximum number of keys in one notice.
    public static let limit = 4_096

    /// The position of the notice among the near node's fetches and releases.
    public var number: UInt64
    /// The read lease session that the copies belonged to.
    public var session: UInt64
    /// The hashes of the keys.
    public var hashes: [UInt64]
    /// The reads that the copy answered, if a write on the near node's machine ended it.
    public var reads = 0

    /// Creates a notice.
    public init(number: UInt64, session: UInt64, hashes: [UInt64]) {
        self.number = number
        self.session = session
        self.hashes = hashes
    }
}
