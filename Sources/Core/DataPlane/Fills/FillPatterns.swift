// Learns which misses get filled, and how fast, for keys that look alike.
//
// A key's pattern has `#` in place of each word with a digit: `:1:article:17` has the pattern
// `:#:article:#`. A pattern that is still unknown inherits from its family, which is all keys with
// the same bytes up to the last `:`, `/` or `.`.
internal import CIntrinsics
public import Coherence
internal import Primitives

/// A node's knowledge about the fills of each pattern of keys.
///
/// All shards share one table without a lock. Each entry is one word, so a race can lose an
/// observation but cannot mix two entries.
public final class FillPatterns: Sendable {
    /// The record of one pattern or family.
    struct Record: Equatable {
        /// Readers wait while this is positive; fills raise it, and waits in vain lower it.
        var credit: Int
        /// True once one of the pattern's own keys has been filled.
        var hasFill = false
        /// True if a filler has read its key again through another connection of its pool.
        var isReread = false
        /// A moving average of the fills' times, in milliseconds.
        var usual = 0
        /// The longest of the recent fills, in milliseconds.
        var longest = 0

        var isFilled: Bool { credit > 0 }
    }

    /// The hashes under which a key is looked up.
    struct Names: Equatable {
        let pattern: UInt64
        /// The family, or 0 if the key has no separator.
        let family: UInt64

        init(of key: RawSpan) {
            (pattern, family) = (FillPatterns.pattern(of: key), FillPatterns.family(of: key))
        }
    }

    /// The number of entries, which take 32 KiB.
    static let capacity = 4_096
    /// The longest time after a miss in which a store counts as its fill.
    static let longestFill = Interval.seconds(60)
    private static let ways = 4
    /// The limits of the credit, and the credit after a first fill.
    private static let credits = -4...16, firstCredit = 8
    /// The cost of a wait in vain, so that at most one lease in five has one.
    private static let penalty = 4

    /// The address of the entries, followed by a word that is 1 once any pattern has been filled.
    private let address: UInt

    /// Creates a table that knows no pattern.
    public init() {
        let words = UnsafeMutablePointer<UInt64>.allocate(capacity: Self.capacity + 1)
        words.initialize(repeating: 0, count: Self.capacity + 1)
        address = UInt(bitPattern: words)
    }

    deinit { word(0)?.deallocate() }

    // MARK: Questions

    /// Returns the record of a key's pattern, or else of its family, if its misses are filled.
    @inline(__always)
    func filled(_ key: RawSpan) -> Record? {
        kiln_load_relaxed(word(Self.capacity)) == 0 ? nil : lookUp(key)
    }

    /// Returns true if the misses of a key's pattern are filled; for the simulator's observer.
    package func isFilled(_ key: RawSpan) -> Bool { filled(key) != nil }

    @inline(never)
    private func lookUp(_ key: RawSpan) -> Record? {
        let (pattern, familyCount) = Self.scan(key)
        let record = self[pattern] ?? self[Self.family(of: key, count: familyCount)]
        return record?.isFilled == true ? record : nil
    }

    // MARK: Learning

    /// Records a fill, and returns the news for other owners if nothing had predicted it.
    func noteFill(of key: RawSpan, after time: Interval) -> CoherenceMessage.FilledPattern? {
        let (name, milliseconds) = (Self.pattern(of: key), Int(time.wholeMilliseconds))
        if let known = self[name], known.hasFill {
            self[name] = Self.filled(known, in: milliseconds)
            return nil
        }
        // Only new patterns count for a family, so one large pattern cannot speak for the others.
        let family = Self.family(of: key)
        let wasExpected = (self[name] ?? self[family])?.isFilled == true
        self[name] = Self.filled(nil, in: milliseconds)
        self[family] = Self.filled(self[family], in: milliseconds)
        return wasExpected
            ? nil
            : .init(pattern: name, family: family, milliseconds: UInt16(clamping: milliseconds))
    }

    /// Adopts a pattern that another owner has learned, unless this node knows better.
    public func adopt(_ news: CoherenceMessage.FilledPattern) {
        for name in [news.pattern, news.family] where self[name] == nil {
            self[name] = Self.filled(nil, in: Int(news.milliseconds))
        }
    }

    /// Records that a key was not filled.
    ///
    /// A pattern with fills of its own pays only if a reader has waited. A crawler that asks for
    /// absent articles thus takes no protection from the popular ones.
    func noteUnfilled(_ names: Names, wasAwaited: Bool) {
        let (name, family) = (names.pattern, names.family)
        guard var known = self[name] else {
            guard var inherited = self[family], inherited.isFilled else { return }
            self[name] = Record(credit: 0)
            inherited.credit -= wasAwaited ? Self.penalty : 0
            return self[family] = inherited
        }
        known.credit -= wasAwaited ? Self.penalty : 0
        self[name] = known
    }

    /// Records that a filler has probably waited for its own lease.
    func noteReread(_ key: RawSpan) {
        let name = Self.pattern(of: key)
        guard var known = self[name] ?? self[Self.family(of: key)] else { return }
        known.isReread = true
        self[name] = known
    }

    private static func filled(_ known: Record?, in milliseconds: Int) -> Record {
        guard var record = known, record.hasFill else {
            return Record(
                credit: firstCredit, hasFill: true, usual: milliseconds, longest: milliseconds)
        }
        record.credit += 1
        // One stalled filler must neither end the waits for later fills nor lengthen them much.
        record.usual += (min(milliseconds, 2 * record.usual + 50) - record.usual) / 4
        record.longest = max(min(milliseconds, 2 * record.longest + 50), record.longest * 4 / 5)
        return record
    }

    // MARK: Names

    /// Returns the hash of a key's pattern.
    static func pattern(of key: RawSpan) -> UInt64 { scan(key).pattern }

    /// Returns the hash of a key's family, or 0 if it has none.
    static func family(of key: RawSpan) -> UInt64 { family(of: key, count: scan(key).familyCount) }

    @inline(__always)
    private static func family(of key: RawSpan, count: Int) -> UInt64 {
        count == 0 ? 0 : KeyHash(of: key.extracting(first: count)).value | 1
    }

    /// Returns the hash of a key's pattern, and the number of bytes that its family shares.
    @inline(__always)
    private static func scan(_ key: RawSpan) -> (pattern: UInt64, familyCount: Int) {
        let prime: UInt64 = 0x100_0000_01B3
        func isLetter(_ byte: UInt8) -> Bool { (byte | 32) &- UInt8(ascii: "a") < 26 }
        func isDigit(_ byte: UInt8) -> Bool { byte &- UInt8(ascii: "0") < 10 }
        return key.withUnsafeBytes { bytes in
            var (hash, place, familyCount): (UInt64, Int, Int) = (1, 0, 0)
            let count = bytes.count
            while place < count {
                let before = hash
                while place < count, isLetter(bytes[place]) {
                    hash = hash &* prime &+ UInt64(bytes[place])
                    place &+= 1
                }
                if place < count, isDigit(bytes[place]) {
                    hash = ~before
                    repeat {
                        place &+= 1
                    } while place < count
                        && (isDigit(bytes[place]) || isLetter(bytes[place]))
                }
                guard place < count, case let byte = bytes[place] else { break }
                hash = hash &* prime &+ UInt64(byte)
                place &+= 1
                switch byte {
                case UInt8(ascii: ":"), UInt8(ascii: "/"), UInt8(ascii: "."): familyCount = place
                default: break
                }
            }
            return (KeyHash(value: hash).mixed(with: 0) | 1, familyCount)
        }
    }

    // MARK: The table

    private func word(_ place: Int) -> UnsafeMutablePointer<UInt64>? {
        UnsafeMutablePointer(bitPattern: address &+ UInt(bitPattern: place &* 8))
    }

    /// Returns the first place of a name's set, and the bits that identify it there.
    private static func home(of name: UInt64) -> (first: Int, tag: UInt64) {
        (Int((name >> 8) % UInt64(capacity / ways)) * ways, name >> 40 | 1)
    }

    /// The record with a name; a full set gives up the record with the least credit.
    private subscript(name: UInt64) -> Record? {
        @inline(__always) get {
            guard name != 0 else { return nil }
            let (first, tag) = Self.home(of: name)
            for place in first..<first &+ Self.ways {
                let entry = kiln_load_relaxed(word(place))
                if entry >> 40 == tag { return Self.record(in: entry) }
            }
            return nil
        }
        set {
            guard name != 0, let record = newValue else { return }
            let (first, tag) = Self.home(of: name)
            var chosen = (place: first, worth: Int.max)
            for place in first..<first + Self.ways {
                let entry = kiln_load_relaxed(word(place))
                // A record without credit is worth as much as a new one, because it prevents waits.
                let credit = Self.record(in: entry).credit
                let worth =
                    entry >> 40 == tag ? -1 : entry == 0 ? 0 : max(credit, Self.firstCredit)
                if worth < chosen.worth { chosen = (place, worth) }
            }
            kiln_store_relaxed(word(chosen.place), tag << 40 | Self.bits(of: record))
            if record.isFilled, kiln_load_relaxed(word(Self.capacity)) == 0 {
                kiln_store_relaxed(word(Self.capacity), 1)
            }
        }
    }

    private static func bits(of record: Record) -> UInt64 {
        let credit = min(max(record.credit, credits.lowerBound), credits.upperBound)
        return (record.hasFill ? 1 << 39 : 0) | (record.isReread ? 1 << 38 : 0)
            | UInt64(credit - credits.lowerBound) << 32
            | UInt64(UInt16(clamping: record.usual)) << 16
            | UInt64(UInt16(clamping: record.longest))
    }

    private static func record(in entry: UInt64) -> Record {
        Record(
            credit: Int(entry >> 32 & 63) + credits.lowerBound, hasFill: entry >> 39 & 1 == 1,
            isReread: entry >> 38 & 1 == 1, usual: Int(entry >> 16 & 0xFFFF),
            longest: Int(entry & 0xFFFF))
    }
}
