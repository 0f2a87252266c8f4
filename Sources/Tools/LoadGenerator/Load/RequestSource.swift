// Generates one thread's stream of requests; the same settings and seed always give the same
// stream.
import CIntrinsics
import Primitives

/// Generates the requests of one thread.
///
/// All random numbers come from one generator, in request order, so the sequence of operations,
/// keys and sizes does not depend on the servers' speed. The exception is
/// ``KeyDistribution/shift(seconds:)``, whose hot keys depend on the elapsed time.
struct RequestSource {
    /// A generated read, write or deletion of one key.
    struct Draw: Equatable {
        var isWrite: Bool
        /// The key's index in the key space, which ``appendKey(_:to:)`` turns into text.
        var key: UInt64
        /// The size of the value to write.
        var valueBytes: Int
        /// The TTL of that value, or nil for the TTL in the settings.
        var ttlSeconds: Int?
        /// True for a write that deletes its key.
        var isDelete = false
    }

    /// The kind of key distribution, without its parameters so that switching on it is fast.
    private enum Law {
        case uniform, zipf, hotspot, shift, sequential, latest, trace
    }

    private let law: Law
    private let count: UInt64
    private let hotCount: UInt64
    private let hotShare: Double
    private let crowdShare: Double
    private let shiftSeconds: Double
    private let zipf: ZipfSampler
    private let trace: TraceFile?
    private let sizes: SizeDistribution
    private let prefix: [UInt8]
    private let keyBytes: Int
    private let writeThreshold: UInt64
    private let thread: UInt64
    private let threads: UInt64
    private var random: SeededGenerator
    /// This thread's position in the key sequence, for the `sequential`, `latest` and `trace`
    /// distributions.
    private var position: UInt64 = 0
    /// The offset added to each Zipf-drawn key index, which moves the hot keys in the `shift`
    /// distribution.
    private var rotation: UInt64 = 0

    init(settings: LoadSettings, thread: Int) {
        count = settings.keyCount
        sizes = settings.valueSizes
        crowdShare = settings.crowdShare
        prefix = Array(settings.keyPrefix.utf8)
        keyBytes = settings.keyBytes
        writeThreshold =
            settings.writeShare >= 1 ? .max : UInt64(settings.writeShare * 0x1p64)
        self.thread = UInt64(thread)
        threads = UInt64(settings.threads)
        random = SeededGenerator(seed: Self.seed(settings.seed, thread))
        var exponent = KeyDistribution.defaultExponent
        var hot: (count: UInt64, share: Double) = (0, 0)
        var seconds = 0.0
        var trace: TraceFile?
        switch settings.keys {
        case .uniform: law = .uniform
        case .sequential: law = .sequential
        case .latest: law = .latest
        case .zipf(let asked): (law, exponent) = (.zipf, asked)
        case .hotspot(let count, let share): (law, hot) = (.hotspot, (count, share))
        case .shift(let asked): (law, seconds) = (.shift, asked)
        case .trace(let file): (law, trace) = (.trace, file)
        }
        zipf = ZipfSampler(count: count, exponent: exponent)
        (hotCount, hotShare) = hot
        shiftSeconds = seconds
        self.trace = trace
    }

    /// Returns a seed for a thread that is independent of the other threads' seeds.
    static func seed(_ seed: UInt64, _ thread: Int) -> UInt64 {
        var mixer = SeededGenerator(seed: seed ^ UInt64(thread) &* 0xD6E8_FEB8_6659_FD93)
        return mixer.next()
    }

    /// Updates which keys are hot in the `shift` distribution, given the elapsed time.
    mutating func turn(elapsedSeconds elapsed: Double) {
        guard law == .shift else { return }
        // Advance by 0.618 of the key space (the golden ratio), so that successive sets of hot keys
        // do not overlap.
        let step = UInt64(Double(count) * 0.618_033_988_75)
        rotation = (UInt64(max(elapsed, 0) / shiftSeconds) &* max(step, 1)) % count
    }

    /// Returns the next operation.
    @inline(__always)
    mutating func next() -> Draw {
        if law == .trace { return nextOfTrace() }
        let isWrite =
            writeThreshold == .max || (writeThreshold > 0 && random.next() < writeThreshold)
        if isWrite {
            let key = law == .latest ? inserted() : nextKey()
            return Draw(
                isWrite: true, key: key, valueBytes: sizes.next(using: &random))
        }
        return Draw(isWrite: false, key: nextKey(), valueBytes: 0)
    }

    /// Returns a write that fills `key` after a miss.
    ///
    /// The size depends only on the key, so that misses do not change the later requests.
    func write(of key: UInt64) -> Draw {
        let operation = trace?.operations[Int(key)]
        var draw =
            operation.map { Self.draw($0, at: key) } ?? Draw(isWrite: true, key: key, valueBytes: 0)
        draw.isWrite = true
        if draw.valueBytes == 0 {
            let number = operation.map { UInt64($0.keyNumber) } ?? key
            var random = SeededGenerator(seed: Self.seed(number, 0))
            draw.valueBytes = sizes.next(using: &random)
        }
        return draw
    }

    /// Returns the operation at `index` of the trace.
    func operation(at index: UInt64) -> Draw {
        guard let trace else { return Draw(isWrite: false, key: 0, valueBytes: 0) }
        return Self.draw(trace.operations[Int(index)], at: index)
    }

    private static func draw(_ operation: TraceFile.Operation, at index: UInt64) -> Draw {
        Draw(
            isWrite: operation.kind != .get, key: index, valueBytes: Int(operation.valueBytes),
            ttlSeconds: operation.ttlSeconds < 0 ? nil : Int(operation.ttlSeconds),
            isDelete: operation.kind == .delete)
    }

    /// Draws the next key from the distribution; multi-key reads call this for each key.
    @inline(__always)
    mutating func nextKey() -> UInt64 {
        // Use the last key as the single hot key, because no distribution favours it.
        if crowdShare > 0, random.unit() < crowdShare { return count - 1 }
        switch law {
        case .uniform: return random.below(count)
        case .zipf: return zipf.next(using: &random)
        case .shift:
            let turned = zipf.next(using: &random) + rotation
            return turned < count ? turned : turned - count
        case .hotspot:
            return random.unit() < hotShare
                ? random.below(hotCount) : hotCount + random.below(count - hotCount)
        case .sequential:
            position += 1
            return (thread + (position - 1) * threads) % count
        case .latest:
            let newest = count + position * threads
            return newest - 1 - zipf.next(using: &random)
        case .trace: return nextOfTrace().key
        }
    }

    /// Returns the index of a key that has not been written before, for the `latest` distribution.
    private mutating func inserted() -> UInt64 {
        position += 1
        return count + (position - 1) * threads + thread
    }

    @inline(never)
    private mutating func nextOfTrace() -> Draw {
        defer { position += 1 }
        return operation(at: (thread + position * threads) % UInt64(trace?.operationCount ?? 1))
    }

    /// Appends the text of key `number`.
    @inline(__always)
    func appendKey(_ number: UInt64, to writer: inout ByteWriter) {
        if law == .trace { return appendTraceKey(number, &writer) }
        writer.reserve(256)
        prefix.withUnsafeBytes { writer.appendReserved($0.bytes) }
        if keyBytes > 0 { pad(number, &writer) }
        writer.appendReserved(decimal: number)
    }

    @inline(never)
    private func appendTraceKey(_ number: UInt64, _ writer: inout ByteWriter) {
        guard let trace else { return }
        trace.key(of: trace.operations[Int(number)]).withUnsafeBytes { writer.append(unsafe: $0) }
    }

    private func pad(_ number: UInt64, _ writer: inout ByteWriter) {
        let digits = String(number).utf8.count
        for _ in 0..<max(0, keyBytes - prefix.count - digits) {
            writer.append(UInt8(ascii: "0"))
        }
    }
}
