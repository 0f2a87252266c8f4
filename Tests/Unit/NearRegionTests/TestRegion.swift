import CNear
import NearRegion
import Primitives

/// A region in plain memory, with a reader that knows the layout and nothing else.
final class TestRegion {
    static let secret: UInt64 = 0x5EC2E7

    let shape: RegionShape
    let region: UnsafeMutableRawPointer
    let counts: UnsafeMutableRawPointer
    var header: RegionHeader
    var parts: [Part]

    /// Boxes one part, because an array cannot hold noncopyable values.
    final class Part {
        var part: RegionPart
        init(_ part: consuming RegionPart) { self.part = part }
        var count: Int { part.count }
        var evictions: UInt64 { part.evictions }
    }

    init(bytes: Int = RegionShape.leastBytes, writers: Int = 1) {
        shape = RegionShape(byteCount: bytes, writers: writers)
        region = .allocate(byteCount: shape.regionBytes, alignment: 4_096)
        region.initializeMemory(as: UInt8.self, repeating: 0, count: shape.regionBytes)
        counts = .allocate(byteCount: shape.countsBytes, alignment: 4_096)
        counts.initializeMemory(as: UInt8.self, repeating: 0, count: shape.countsBytes)
        header = RegionHeader(
            writing: UInt(bitPattern: region), shape, bootID: 7, secret: Self.secret,
            timeNamespace: 9
        )
        parts = []
        for number in 0..<shape.parts {
            let part = RegionPart(
                number, of: UInt(bitPattern: region), counts: UInt(bitPattern: counts), shape,
                secret: Self.secret)
            parts.append(Part(part))
        }
    }

    deinit {
        region.deallocate()
        counts.deallocate()
    }

    /// The part that a key belongs to.
    func part(of key: String) -> Part {
        parts[RegionPart.number(of: Self.hash(key), in: shape, secret: Self.secret)]
    }

    static func hash(_ key: String) -> KeyHash { KeyHash(of: Array(key.utf8).span.bytes) }

    @discardableResult
    func publish(
        _ key: String, _ value: [UInt8], session: UInt64 = 1, flags: UInt32 = 0, cas: UInt64 = 0
    ) -> Bool {
        var copy = RegionCopy(Self.hash(key), session: session, cell: 3)
        (copy.flags, copy.cas) = (flags, cas)
        let bytes = Array(key.utf8)
        return part(of: key).part.publish(copy, key: bytes.span.bytes, value: value.span.bytes)
    }

    @discardableResult
    func remove(_ key: String) -> Bool { part(of: key).part.remove(Self.hash(key)) }

    func holds(_ key: String, of session: UInt64) -> Bool {
        part(of: key).part.holds(Self.hash(key), of: session)
    }

    // MARK: The reader

    /// A copy as found in the layout, without any lease check.
    struct Found: Equatable {
        var value: [UInt8]
        var session: UInt64
        var flags: UInt32
        var cas: UInt64
    }

    func word(at place: Int) -> UInt64 { near_load_relaxed(region + place) }

    func read(_ key: String, isCounted: Bool = false) -> Found? {
        let bytes = Array(key.utf8)
        let mixed = near_mixed(Self.hash(key).value, word(at: Int(NEAR_AT_SECRET)))
        let parts = UInt64(region.load(fromByteOffset: Int(NEAR_AT_PARTS), as: UInt32.self))
        let number = near_part_of(mixed, parts)
        let part =
            Int(word(at: Int(NEAR_AT_FIRST_PART)))
            + Int(number) * Int(word(at: Int(NEAR_AT_PART_BYTES)))
        let bucketCount = word(at: Int(NEAR_AT_BUCKETS))
        let bucket = near_bucket_of(mixed, bucketCount)
        for slot in 0..<Int(NEAR_BUCKET_WORDS) {
            let word = word(at: part + Int(bucket) * Int(NEAR_BUCKET_BYTES) + 8 * (slot + 1))
            guard word != 0, near_word_tag(word) == near_tag_of(mixed) else { continue }
            let item = part + Int(self.word(at: Int(NEAR_AT_LOG))) + Int(near_word_place(word))
            let about = self.word(at: item + Int(NEAR_ITEM_ABOUT))
            let keyCount = Int(near_about_key_bytes(about))
            let start = region + item + Int(NEAR_ITEM_BYTES)
            guard Array(UnsafeRawBufferPointer(start: start, count: keyCount)) == bytes else {
                continue
            }
            if isCounted {
                let entry = Int(number * bucketCount + bucket) * 8 + slot
                near_store_byte(counts + Int(NEAR_COUNTS_SEEN) + entry, 1)
            }
            let valueCount = Int(self.word(at: item + Int(NEAR_ITEM_VALUE_BYTES)))
            return Found(
                value: Array(
                    UnsafeRawBufferPointer(
                        start: start + Int(near_padded(UInt64(keyCount))), count: valueCount)),
                session: self.word(at: item + Int(NEAR_ITEM_SESSION)),
                flags: near_about_flags(about), cas: self.word(at: item + Int(NEAR_ITEM_CAS)))
        }
        return nil
    }
}
