// The hash functions with which memcached client libraries choose a server.
//
// They run for every key of a cluster that follows its clients, so none of them allocates.
internal import CXXHash

/// A hash function that a client library applies to its keys.
public enum ClientHash: UInt8, CaseIterable, Sendable {
    /// CRC-32, as in zlib.
    case crc32 = 1
    /// Bits 16 to 30 of the CRC-32.
    case crc15
    /// Jenkins's one-at-a-time hash.
    case oaat
    /// The first four bytes of the MD5 digest, little endian.
    case md5
    /// The first four bytes of the MD5 digest, big endian, without the highest bit.
    case md5be31
    /// Java's `String.hashCode`, as an unsigned number.
    case java
    /// The absolute value of Java's `String.hashCode`.
    case javaAbs
    /// The 32-bit FNV-1a hash.
    case fnv1a32
    /// The low 32 bits of the 64-bit FNV-1a hash.
    case fnv1a64
    /// XXH64 with seed 0.
    case xxh64
    /// The 32-bit MurmurHash3 with seed 0.
    case murmur3
    /// MurmurHash3 of `b'KEY'`, which is what pymemcache hashes for a key of type `bytes`.
    case murmur3Bytes

    // The variants differ from the hashes above only for unusual keys, chiefly those that are not
    // ASCII. They are separate hashes because all nodes must give a key the same position.

    /// ``oaat`` of signed bytes, as libmemcached computes it on x86.
    case oaatSigned
    /// ``fnv1a64`` of signed bytes, as twemproxy computes it on x86.
    case fnv1a64Signed
    /// ``java`` of the key's UTF-16 code units.
    case javaUTF16
    /// ``javaAbs`` of the key's UTF-16 code units.
    case javaAbsUTF16
    /// ``murmur3`` of the lowest byte of each character, as pymemcache hashes a `str`.
    case murmur3Text
    /// ``murmur3Bytes`` with Python's quotes and escapes.
    case murmur3Escaped

    /// The hash that this one is a variant of, or the hash itself.
    public var plain: ClientHash {
        switch self {
        case .oaatSigned: .oaat
        case .fnv1a64Signed: .fnv1a64
        case .javaUTF16: .java
        case .javaAbsUTF16: .javaAbs
        case .murmur3Text: .murmur3
        case .murmur3Escaped: .murmur3Bytes
        default: self
        }
    }

    /// True if the hash is a variant of another.
    public var isVariant: Bool { self != plain }

    /// The name in the text form of a rule.
    public var name: String {
        switch self {
        case .crc32: "crc32"
        case .crc15: "crc15"
        case .oaat: "oaat"
        case .md5: "md5"
        case .md5be31: "md5be31"
        case .java: "java"
        case .javaAbs: "javaabs"
        case .fnv1a32: "fnv1a32"
        case .fnv1a64: "fnv1a64"
        case .xxh64: "xxh64"
        case .murmur3: "murmur3"
        case .murmur3Bytes: "murmur3bytes"
        case .oaatSigned: "oaatsigned"
        case .fnv1a64Signed: "fnv1a64signed"
        case .javaUTF16: "javautf16"
        case .javaAbsUTF16: "javaabsutf16"
        case .murmur3Text: "murmur3text"
        case .murmur3Escaped: "murmur3escaped"
        }
    }

    /// Returns the hash of `key`, which has 32 bits or fewer except for ``xxh64``.
    public func value(of key: RawSpan) -> UInt64 {
        switch self {
        case .crc32: return UInt64(Self.crc32(key))
        case .crc15: return UInt64(Self.crc32(key) &>> 16 & 0x7FFF)
        case .oaat: return UInt64(Self.oneAtATime(key, isSigned: false))
        case .oaatSigned: return UInt64(Self.oneAtATime(key, isSigned: true))
        case .md5: return UInt64(MD5Digest(of: key).words.a)
        case .md5be31: return UInt64(MD5Digest(of: key).words.a.byteSwapped & 0x7FFF_FFFF)
        case .java: return UInt64(Self.java(key))
        case .javaAbs: return UInt64(Int32(bitPattern: Self.java(key)).magnitude)
        case .javaUTF16: return UInt64(Self.javaOfText(key))
        case .javaAbsUTF16: return UInt64(Int32(bitPattern: Self.javaOfText(key)).magnitude)
        case .fnv1a64Signed:
            return UInt64(Self.fnv1a(key, basis: 0x8422_2325, prime: 0x1B3, isSigned: true))
        case .fnv1a32: return UInt64(Self.fnv1a(key, basis: 0x811C_9DC5, prime: 0x0100_0193))
        case .fnv1a64: return UInt64(Self.fnv1a(key, basis: 0x8422_2325, prime: 0x1B3))
        case .xxh64: return key.withUnsafeBytes { kiln_xxh64($0.baseAddress, UInt($0.count)) }
        case .murmur3, .murmur3Bytes, .murmur3Text, .murmur3Escaped:
            return UInt64(MurmurState(self).hash(endingWith: key))
        }
    }

    /// Returns the bucket of `hash` by jump consistent hashing (Lamping and Veach, 2014).
    ///
    /// The paper divides in floating point. Integers give every machine the same result, which
    /// differs from the paper's for fewer than one key in a million.
    package static func jump(_ hash: UInt64, buckets: UInt64) -> UInt64 {
        var (state, bucket, next) = (hash, UInt64(0), UInt64(0))
        while next < buckets {
            bucket = next
            state = state &* 2_862_933_555_777_941_757 &+ 1
            next = ((bucket &+ 1) &<< 31) / (state &>> 33 &+ 1)
        }
        return bucket
    }
}

extension ClientHash {
    /// Four tables of 256 remainders, with which the CRC advances four bytes at a time.
    private static let crcTables: [UInt32] = (0..<1_024).map { index in
        var value = UInt32(index & 0xFF)
        for _ in 0..<8 * (index >> 8 + 1) {
            value = value & 1 == 1 ? (value >> 1) ^ 0xEDB8_8320 : value >> 1
        }
        return value
    }

    private static func crc32(_ key: RawSpan) -> UInt32 {
        crcTables.withUnsafeBufferPointer { tables in
            var (crc, offset) = (UInt32.max, 0)
            while offset &+ 4 <= key.byteCount {
                let word = Int(crc ^ key.word(at: offset))
                crc = tables[768 &+ word & 0xFF] ^ tables[512 &+ (word &>> 8) & 0xFF]
                crc ^= tables[256 &+ (word &>> 16) & 0xFF] ^ tables[word &>> 24]
                offset &+= 4
            }
            while offset < key.byteCount {
                crc = crc &>> 8 ^ tables[Int((crc ^ key.byte(at: offset)) & 0xFF)]
                offset &+= 1
            }
            return ~crc
        }
    }

    @inline(__always)
    private static func oneAtATime(_ key: RawSpan, isSigned: Bool) -> UInt32 {
        var (hash, offset) = (UInt32(0), 0)
        while offset < key.byteCount {
            hash = (hash &+ key.byte(at: offset, isSigned: isSigned)) &* 1_025
            hash ^= hash &>> 6
            offset &+= 1
        }
        hash &*= 9
        hash ^= hash &>> 11
        return hash &* 32_769
    }

    private static func java(_ key: RawSpan) -> UInt32 {
        var (hash, offset) = (UInt32(0), 0)
        while offset < key.byteCount {
            hash = hash &* 31 &+ key.byte(at: offset)
            offset &+= 1
        }
        return hash
    }

    private static func javaOfText(_ key: RawSpan) -> UInt32 {
        var (hash, offset) = (UInt32(0), 0)
        while offset < key.byteCount {
            var unit = key.character(at: &offset)
            if unit > 0xFFFF {
                hash = hash &* 31 &+ 0xD7C0 &+ unit &>> 10
                unit = 0xDC00 | unit & 0x3FF
            }
            hash = hash &* 31 &+ unit
        }
        return hash
    }

    @inline(__always)
    private static func fnv1a(_ key: RawSpan, basis: UInt32, prime: UInt32, isSigned: Bool = false)
        -> UInt32
    {
        var (hash, offset) = (basis, 0)
        while offset < key.byteCount {
            hash = (hash ^ key.byte(at: offset, isSigned: isSigned)) &* prime
            offset &+= 1
        }
        return hash
    }
}
