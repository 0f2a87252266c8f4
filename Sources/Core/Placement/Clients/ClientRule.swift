// Describes how one client library chooses a server for a key.

/// A client's way to turn a key into a bucket, all of whose keys it sends to the same server.
///
/// The rule does not say which server that is; ``ClientHomes`` does.
public struct ClientRule: Hashable, Sendable {
    /// The step from a key's hash to its bucket.
    public enum Reduction: Hashable, Sendable {
        /// The hash is a place on a ring, so each of its 2^32 values is a bucket.
        case ring
        /// The bucket is the remainder of a division by this number.
        case modulo(Int)
        /// The bucket is one of this many, chosen by jump consistent hashing.
        case jump(Int)
        /// The bucket is the index of the name for which `NAME-KEY` has the highest hash.
        case rendezvous([String])
    }

    /// The maximum number of buckets for `modulo` and `jump`, which pecl-memcache reaches.
    public static let bucketLimit = 1_024
    /// The maximum number of names for `rendezvous`; each costs about 10 ns per key.
    public static let nameLimit = 64
    /// The maximum length of a name: a host, a colon and a port.
    public static let nameBytesLimit = Member.textLimit + 6
    /// The maximum length of a prefix.
    public static let prefixBytesLimit = 128

    /// The prefix of the keys that the rule applies to; empty for all keys.
    public var prefix: [UInt8]
    /// The number of leading bytes that the client sends but does not hash; part of the prefix.
    public var skip: Int
    /// The hash function.
    public var hash: ClientHash
    /// The step from the hash to the bucket.
    public var reduction: Reduction

    /// Creates a rule, which is checked when it becomes part of a ``PositionFunction``.
    public init(_ hash: ClientHash, _ reduction: Reduction, prefix: [UInt8] = [], skip: Int = 0) {
        self.prefix = prefix
        self.skip = skip
        self.hash = hash
        self.reduction = reduction
    }

    /// The number of buckets.
    public var bucketCount: UInt64 {
        switch reduction {
        case .ring: 1 << 32
        case .modulo(let count), .jump(let count): UInt64(clamping: count)
        case .rendezvous(let names): UInt64(names.count)
        }
    }

    /// True if there are too many buckets to sample each, and neighbors tend to share a server.
    ///
    /// This holds for rings, and for pecl-memcache, which fills its 1,024 buckets from a ring.
    public var isRingLike: Bool { reduction == .ring || reduction == .modulo(Self.bucketLimit) }

    /// The client libraries that are known to hash this way.
    public var libraries: [String] {
        switch (hash.plain, reduction) {
        case (_, .rendezvous): ["pymemcache", "Django"]
        case (.oaat, .modulo): ["pylibmc", "php-memcached", "libmemcached"]
        case (.oaat, .ring): ["PHP sessions", "php-memcached (consistent)", "pylibmc (ketama)"]
        case (.md5, .ring): ["libmemcached (weighted ketama)", "spymemcached (ketama)", "Node.js"]
        case (.crc32, .modulo(Self.bucketLimit)): ["pecl-memcache"]
        case (.crc32, .modulo): ["gomemcache"]
        case (.crc32, .ring): ["Dalli", "nginx (consistent)"]
        case (.crc15, .modulo): ["python-memcached", "Cache::Memcached", "nginx"]
        case (.md5be31, .modulo): ["MediaWiki"]
        case (.java, .modulo): ["spymemcached", "xmemcached"]
        case (.javaAbs, .modulo): ["memjs"]
        case (.fnv1a32, .ring): ["Enyim"]
        case (.fnv1a64, .ring): ["twemproxy"]
        case (.xxh64, .jump): ["Loki", "Mimir", "Thanos"]
        default: []
        }
    }

    /// Checks that the parts are within their limits and fit together.
    func check() throws(PlacementError) {
        guard prefix.count <= Self.prefixBytesLimit else {
            throw .invalidRule("a prefix can have at most \(Self.prefixBytesLimit) bytes")
        }
        guard (0...prefix.count).contains(skip) else {
            throw .invalidRule("skip must be between 0 and the length of the prefix")
        }
        let isMurmur = hash.plain == .murmur3 || hash.plain == .murmur3Bytes
        switch reduction {
        case .rendezvous(let names):
            guard isMurmur else { throw .invalidRule("rendezvous needs murmur3 or murmur3bytes") }
            try Self.check(names)
        case .ring:
            guard ![.crc15, .md5be31, .javaAbs, .xxh64].contains(hash.plain), !isMurmur else {
                throw .invalidRule("\(hash.name) cannot be used with a ring")
            }
        case .modulo(let count), .jump(let count):
            guard !isMurmur else { throw .invalidRule("\(hash.name) needs rendezvous") }
            guard (1...Self.bucketLimit).contains(count) else {
                throw .invalidRule("mod and jump need 1 to \(Self.bucketLimit) buckets")
            }
        }
    }

    private static func check(_ names: [String]) throws(PlacementError) {
        guard (1...nameLimit).contains(names.count), Set(names).count == names.count else {
            throw .invalidRule("rendezvous needs 1 to \(nameLimit) different names")
        }
        guard names.allSatisfy(isValid(name:)) else {
            throw .invalidRule("a name must be 1 to \(nameBytesLimit) printable ASCII characters")
        }
    }

    /// Returns true if `name` can be a server's name in a `rendezvous` rule.
    public static func isValid(name: String) -> Bool {
        (1...nameBytesLimit).contains(name.utf8.count)
            && name.utf8.allSatisfy { (0x21...0x7E).contains($0) }
    }
}
