// Finds the keys that several of an event loop's clients read from another node at the same time.
//
// Only the reads of such a crowded key share fetches, so all others pay for one lookup here.
internal import Coherence
internal import Primitives

/// One event loop's recent reads of other nodes' keys, in a direct-mapped table.
struct Crowds: ~Copyable {
    /// The size of a key's value, as far as it is known.
    enum Size { case unknown, small, large }

    struct Reader {
        var connection = ConnectionNumber.nobody
        var turn = Instant.distantPast
    }

    /// The recent reads of one key, and the outcome of its last fetch.
    struct Entry {
        fileprivate var hash = KeyHash(value: 0)
        /// The time until which the entry keeps its place and its knowledge.
        fileprivate var end = Instant.distantPast
        fileprivate var windowEnd = Instant.distantPast
        /// The time until which no read waits, because a fetch has missed or failed.
        fileprivate(set) var absenceEnd = Instant.distantPast
        /// The connection and the turn of the last read, and of the one before it.
        fileprivate(set) var last = Reader(), previous = Reader()
        /// The reads in the current window.
        fileprivate(set) var reads: Int32 = 0
        fileprivate(set) var size = Size.unknown
        /// The size of the last large value.
        fileprivate(set) var bytes = 0
        /// True if reads have overlapped, or will when a copy has ended.
        fileprivate(set) var isCrowded = false
        /// True if the last fetch has brought a copy.
        fileprivate(set) var getsCopies = false

        /// True if the last two reads came from different connections.
        var hasSeveralReaders: Bool { last.connection != previous.connection }
    }

    /// The number of entries.
    static let capacity = 256
    /// The number of reads in one window at which a key of small or unknown size is examined.
    static let examinedReads: Int32 = 4
    private static let smallWindow = Interval.milliseconds(2)
    private static let largeWindow = Interval.milliseconds(100)
    /// The times for which a small and a large key are remembered after their last fetch.
    static let smallMemory = Interval.milliseconds(100), largeMemory = Interval.seconds(10)

    /// The size from which a value is large; the simulator lowers it.
    var largeBytes = NearFetch.largeBytes
    /// The router frees the entries, because a `deinit` here crashes Swift 6.3's optimiser.
    let entries = UnsafeMutablePointer<Entry>.allocate(capacity: Self.capacity)

    init() { entries.initialize(repeating: Entry(), count: Self.capacity) }

    @inline(__always)
    private func place(of hash: KeyHash) -> UnsafeMutablePointer<Entry> {
        entries + (Int(truncatingIfNeeded: hash.value &>> 16) & (Self.capacity &- 1))
    }

    /// Returns a key's entry, unless another key has its place.
    subscript(hash: KeyHash) -> Entry? {
        place(of: hash).pointee.hash == hash ? place(of: hash).pointee : nil
    }

    /// Counts a read, and returns true if it may have to share a fetch.
    ///
    /// A read that is not its client's only command counts only if its value is large.
    @inline(__always)
    func count(_ hash: KeyHash, of connection: ConnectionNumber, isAlone: Bool, at now: Instant)
        -> Bool
    {
        let entry = place(of: hash)
        guard entry.pointee.hash == hash else {
            if isAlone, entry.pointee.end <= now {
                (entry.pointee.hash, entry.pointee.windowEnd) = (hash, .distantPast)
            }
            return false
        }
        if entry.pointee.end <= now {
            (entry.pointee.size, entry.pointee.isCrowded) = (.unknown, false)
        }
        let isLarge = entry.pointee.size == .large
        guard isAlone || isLarge else { return false }
        if entry.pointee.windowEnd <= now {
            entry.pointee.windowEnd = now + (isLarge ? Self.largeWindow : Self.smallWindow)
            entry.pointee.reads = 0
        }
        entry.pointee.reads &+= 1
        entry.pointee.previous = entry.pointee.last
        entry.pointee.last = Reader(connection: connection, turn: now)
        return isLarge || entry.pointee.isCrowded || entry.pointee.reads == Self.examinedReads
    }

    /// Returns the size of a key's value if that is known to be large.
    func size(ofLarge hash: KeyHash) -> Int? {
        self[hash].flatMap { $0.size == .large ? $0.bytes : nil }
    }

    /// Returns true if a large value is read so often that replies should share its bytes.
    func isPopular(_ hash: KeyHash, at now: Instant) -> Bool {
        guard let entry = self[hash], entry.size == .large else { return false }
        return entry.isCrowded || entry.end > now + Self.largeMemory - Self.largeWindow
    }

    /// Makes a key's reads share their fetches for a while.
    func noteCrowd(_ hash: KeyHash, at now: Instant) {
        let entry = claim(hash, at: now)
        entry.pointee.isCrowded = true
        let memory = entry.pointee.size == .large ? Self.largeMemory : Self.smallMemory
        entry.pointee.end = now + memory
    }

    /// Records that a key has a large value.
    func noteLarge(_ hash: KeyHash, bytes: Int, at now: Instant) {
        let other = place(of: hash).pointee
        guard other.hash == hash || other.end <= now || !other.isCrowded || other.size != .large
        else { return }
        let entry = claim(hash, at: now)
        if entry.pointee.size != .large || !entry.pointee.isCrowded {
            entry.pointee.end = now + Self.largeMemory
        }
        (entry.pointee.size, entry.pointee.bytes) = (.large, bytes)
        entry.pointee.absenceEnd = .distantPast
    }

    /// Records that a fetch has brought a value for this many reads.
    func noteValue(_ hash: KeyHash, bytes: Int, readers: Int, isCopied: Bool, at now: Instant) {
        let entry = claim(hash, at: now)
        (entry.pointee.size, entry.pointee.bytes) = (bytes >= largeBytes ? .large : .small, bytes)
        (entry.pointee.getsCopies, entry.pointee.absenceEnd) = (isCopied, .distantPast)
        noteCrowd(hash, at: now)
        entry.pointee.isCrowded = readers > 1 || isCopied && entry.pointee.size == .large
    }

    /// Records that a fetch has brought no value, so that reads go to the owner for a while.
    func noteAbsence(_ hash: KeyHash, at now: Instant) {
        let entry = claim(hash, at: now)
        entry.pointee.absenceEnd = now + Self.smallMemory
        entry.pointee.end = max(entry.pointee.end, entry.pointee.absenceEnd)
    }

    private func claim(_ hash: KeyHash, at now: Instant) -> UnsafeMutablePointer<Entry> {
        let entry = place(of: hash)
        if entry.pointee.hash != hash { entry.pointee = Entry(hash: hash) }
        if entry.pointee.end <= now {
            (entry.pointee.size, entry.pointee.isCrowded) = (.unknown, false)
        }
        return entry
    }
}
