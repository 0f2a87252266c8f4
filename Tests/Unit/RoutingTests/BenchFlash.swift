import Primitives
import Storage
import Synchronization

/// A flash file in memory, whose reads end when the test says so.
final class BenchFlash: FlashDevice {
    let valueBytes = 512...FlashPlace.largestBytes
    private let state = Mutex((bytes: [UInt8](), reads: [FlashRead]()))

    var log: FlashLog {
        let head = state.withLock { UInt64($0.bytes.count) }
        return FlashLog(capacity: 1 << 30, regionBytes: 1 << 30, start: 0, head: head)
    }
    var sweep: FlashSweep? { nil }
    var isStalled: Bool { false }
    var stallLimit: Duration { .seconds(1) }

    func append(_ value: UnsafeRawBufferPointer) -> UInt64? {
        let value = Array(value)
        return state.withLock { state in
            defer { state.bytes += value }
            return UInt64(state.bytes.count)
        }
    }

    func read(_ request: FlashRead) -> Bool {
        state.withLock { $0.reads.append(request) }
        return true
    }

    func move(_ batch: [FlashRead]) { preconditionFailure("this device has no sweeps") }

    func report(_ tally: FlashTally) { preconditionFailure("this device has no sweeps") }

    func recount() {}

    /// Ends the reads that have begun; if `isLost`, the device returns nothing.
    func finishReads(isLost: Bool = false) -> [FlashResult] {
        state.withLock { state in
            defer { state.reads = [] }
            return state.reads.map { read in
                let value = state.bytes.dropFirst(Int(read.place.position))
                return value.prefix(isLost ? 0 : read.place.count).withUnsafeBytes {
                    FlashResult(read, $0)
                }
            }
        }
    }
}
