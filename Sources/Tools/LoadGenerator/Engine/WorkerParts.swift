// Small helper types for `LoadWorker`.
import Placement
import Primitives

/// The data for written values: printable bytes, varied enough to resist compression.
struct ValueBlock {
    private let base: UnsafeMutableRawPointer
    private let byteCount: Int

    init(byteCount: Int) {
        self.byteCount = byteCount
        base = .allocate(byteCount: max(byteCount, 1), alignment: 64)
        var random = SeededGenerator(seed: 0x6B69_6C6E)
        let alphabet = Array(
            "abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ-_".utf8)
        for index in 0..<byteCount {
            base.storeBytes(
                of: alphabet[Int(random.next() & 63)], toByteOffset: index, as: UInt8.self)
        }
    }

    func release() {
        base.deallocate()
    }

    /// Returns the first `count` bytes.
    ///
    /// - Precondition: The block has that many bytes.
    func bytes(_ count: Int) -> UnsafeRawBufferPointer {
        precondition(count <= byteCount, "value size \(count) exceeds buffer size \(byteCount)")
        return UnsafeRawBufferPointer(start: base, count: count)
    }
}

/// Caches the owner of each key, because ketama's MD5 hash costs more than sending the request.
final class KeyServers {
    private let owners: KeyOwners
    private var known: [UInt16]
    private var scratch = ByteWriter(capacity: 512)

    /// The maximum number of cached keys; the owners of other keys are computed every time.
    private static let limit: UInt64 = 16 << 20

    init(_ owners: KeyOwners, keyCount: UInt64) {
        self.owners = owners
        known = Array(repeating: .max, count: Int(min(keyCount, Self.limit)))
    }

    /// Returns the index in `--server` of the owner of `source`'s key `number`.
    func server(of number: UInt64, _ source: borrowing RequestSource) -> Int {
        if number < UInt64(known.count), known[Int(number)] != .max {
            return Int(known[Int(number)])
        }
        scratch.removeAll()
        source.appendKey(number, to: &scratch)
        let index = scratch.withBytes { owners.server(of: $0) }
        if number < UInt64(known.count) { known[Int(number)] = UInt16(index) }
        return index
    }
}

/// A client that may send one more request, and the time in nanoseconds since when it has been free
/// to do so.
struct FreeSlot {
    var client: Int
    var since: Int64
}

/// Tracks multi-key reads that are split across servers; a read completes when its last part does.
struct SplitReads {
    /// The progress of one multi-get that is split across servers.
    struct Read {
        var parts = 0
        var keys = 0
        var hits = 0
        var failed = false
    }

    private var reads: [Read] = []
    private var free: [Int32] = []

    /// Starts tracking a split multi-get, and returns the ID that all its parts share.
    mutating func begin() -> Int32 {
        if let number = free.popLast() {
            reads[Int(number)] = Read()
            return number
        }
        reads.append(Read())
        return Int32(reads.count - 1)
    }

    /// Adds one server's part, covering `keys` keys, to the multi-get with ID `number`.
    mutating func addPart(_ number: Int32, keys: Int) {
        reads[Int(number)].parts += 1
        reads[Int(number)].keys += keys
    }

    /// Returns true if parts of a read are still in flight.
    func isOpen(_ number: Int32) -> Bool {
        reads[Int(number)].parts > 0
    }

    /// Records the reply to one part of a multi-get, and returns the totals if no parts remain.
    mutating func finishPart(_ number: Int32, hits: Int, failed: Bool) -> Read? {
        reads[Int(number)].parts -= 1
        reads[Int(number)].hits += hits
        if failed { reads[Int(number)].failed = true }
        guard reads[Int(number)].parts == 0 else { return nil }
        free.append(number)
        return reads[Int(number)]
    }
}
