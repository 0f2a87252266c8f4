// Copies of other nodes' keys, in memory that local programs read directly.
internal import CIntrinsics
internal import Glibc
internal import NearRegion
internal import NodeMemory
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Synchronization

/// The shared-memory region of one account, which all loops write to.
///
/// `@unchecked Sendable` is safe because each partition has a lock, and the header is written one
/// word at a time by calls that ``ReadLeases`` serializes.
final class SharedRegion: MirroredRegion, @unchecked Sendable {
    /// One partition of the region, with its lock.
    ///
    /// The lock may be taken while a shard's lock is held.
    private final class Part {
        private let lock = Mutex(())
        private var writer: RegionPart

        init(_ writer: consuming RegionPart) { self.writer = writer }

        func withWriter(_ body: (inout RegionPart) -> Void) { lock.withLock { _ in body(&writer) } }
    }

    /// The account whose clients may read this region; nil if the node requires no login.
    let account: Account?
    /// The client ID under which this region's reads appear in hot-key statistics.
    let number: Int
    let files: RegionFiles
    private let clock: NodeClock
    private let secret: UInt64
    let header: RegionHeader
    private let parts: [Part]
    /// Samples of the reads, used only by loop 0.
    var counts: RegionCounts
    private let closed = Atomic<Bool>(false)

    /// Creates an empty region in newly allocated memory.
    init(
        _ files: RegionFiles, for account: Account?, number: Int, bootID: UInt64, _ clock: NodeClock
    ) {
        let secret = UInt64.random(in: 0 ... .max)
        self.account = account
        self.number = number
        self.files = files
        self.clock = clock
        self.secret = secret
        header = RegionHeader(
            writing: UInt(bitPattern: files.region), files.shape, bootID: bootID, secret: secret,
            timeNamespace: RegionFiles.timeNamespace, clockOffset: TimeNamespace.bootClockOffset)
        parts = (0..<files.shape.parts).map { number in
            Part(
                RegionPart(
                    number, of: UInt(bitPattern: files.region),
                    counts: UInt(bitPattern: files.counts), files.shape, secret: secret))
        }
        counts = RegionCounts(writing: UInt(bitPattern: files.counts))
    }

    /// True once the region is closed and its readers have been told to request a new one.
    var isClosed: Bool { closed.load(ordering: .acquiring) }

    var clockDistance: Int64 { clock.systemDistance }
    var reportedReads: UInt64 { counts.reads }

    func forEachPart(_ body: (inout RegionPart) -> Void) {
        for part in parts { part.withWriter(body) }
    }

    func withPart(of hash: KeyHash, _ body: (inout RegionPart) -> Void) {
        parts[RegionPart.number(of: hash, in: files.shape, secret: secret)].withWriter(body)
    }

    /// Starts loading a key's bucket into the CPU's cache.
    func prefetch(_ hash: KeyHash) {
        kiln_prefetch(
            files.region + RegionPart.bucketOffset(of: hash, in: files.shape, secret: secret))
    }

    /// Calls `body` with the key and the value's length if the region has a copy.
    func read(_ hash: KeyHash, _ body: (RawSpan, Int) -> Void) {
        withPart(of: hash) { $0.read(hash, body) }
    }

    func beat(at now: Instant) { header.beat(at: clock.systemNanoseconds(at: now)) }

    /// Closes the region and permanently invalidates its copies.
    ///
    /// ``ReadLeases`` must already have stopped updating the region.
    func close() {
        closed.store(true, ordering: .releasing)
        // Wait for writers that saw the region open.
        for part in parts { part.withWriter { _ in } }
        header.close()
    }
}
