// The log's positions and regions, and their record in the memory's header.
import Primitives
import TestScripts
import Testing

@testable import Storage

struct FlashLogTests {
    private func place(_ position: UInt64, _ count: Int = 1) -> FlashPlace {
        FlashPlace(position: position, count: count, checksum: 0)
    }

    @Test func noValueCrossesTheEndOfTheFile() {
        var space = FlashSpace(FlashLog(capacity: 100, regionBytes: 50, after: 130), shardCount: 1)
        let positions = [60, 50, 101, 50].map { space.reserve($0) }
        #expect(positions == [200, 300, nil, 350])
        let beyond = space.reserve(10, limit: 409)
        #expect(beyond == nil && space.log.head == 400)
        #expect([299, 300, 399, 400].map { space.log.offset(of: place($0)) } == [nil, 0, 99, nil])
    }

    /// Release 0.3.0 has the last `capacity` bytes, each at its remainder by the capacity.
    @Test(arguments: [0, 1, 30, 99, 100, 101, 130, 199, 200, 245] as [UInt64])
    func aCircularLogKeepsAllItsValues(written: UInt64) {
        let log = FlashLog(capacity: 100, regionBytes: 30, start: 500, head: 500 + written)
        #expect(log.isCircular)
        for position in UInt64(400)..<800 {
            for count in [1, 7, 65] where Int(position % 100) + count <= 100 {
                let value = place(position, count)
                let isKept = position >= max(500, log.head - 100) && value.end <= log.head
                #expect(log.offset(of: value) == (isKept ? Int(position % 100) : nil))
            }
        }
    }

    /// Writes values of random sizes, of which a few stay live, and calls `check` after each.
    private func churn(seed: UInt64, _ check: (FlashLog, [FlashPlace], _ file: [UInt64]) -> Void) {
        var random = SeededGenerator(seed: seed)
        var space = FlashSpace(FlashLog(capacity: 630, regionBytes: 40, after: 0), shardCount: 1)
        var (places, file) = ([FlashPlace](), [UInt64](repeating: .max, count: 630))
        for step in 0..<400 {
            let count = Int.random(in: 1...(step % 25 == 0 ? 130 : 30), using: &random)
            guard let position = space.reserve(count),
                let offset = space.log.offset(of: place(position, count))
            else { return #expect(Bool(false), "a value of \(count) bytes has no place") }
            file.replaceSubrange(
                offset..<offset + count, with: repeatElement(position, count: count))
            places.append(place(position, count))
            if space.sweep != nil {
                var tally = FlashTally()
                for live in places where live.position % 5 == 0 {
                    if let regions = space.log.regions(of: live) { tally.add(live, in: regions) }
                }
                space.add(tally)
            }
            check(space.log, places, file)
        }
        #expect(!space.log.isCircular)
    }

    @Test(arguments: UInt64(1)...5)
    func theLogHasOnlyIntactValuesAndRegainsNone(seed: UInt64) {
        var lost: Set<UInt64> = []
        churn(seed: seed) { log, places, file in
            let isRight = places.allSatisfy { place in
                guard let offset = log.offset(of: place) else {
                    lost.insert(place.position)
                    return true
                }
                return !lost.contains(place.position)
                    && file[offset..<offset + place.count].allSatisfy { $0 == place.position }
            }
            #expect(isRight)
        }
        #expect(lost.count > 300)
    }

    @Test(arguments: UInt64(1)...5)
    func theHeaderRestoresTheLogAndNoCrashBringsAValueBack(seed: UInt64) {
        var words = [UInt64](repeating: 0, count: 512)
        func use<Result>(_ words: inout [UInt64], _ body: (LastingHeader) -> Result) -> Result {
            words.withUnsafeMutableBytes {
                body(LastingHeader(at: UInt(bitPattern: $0.baseAddress)))
            }
        }
        func restore(_ words: inout [UInt64]) -> FlashLog? {
            use(&words) { $0.flashLog(in: 7, capacity: 630, regionBytes: 40) }
        }
        var previous = use(&words) { $0.beginFlashLog(in: 7, capacity: 630, regionBytes: 40) }
        var hasLeftCircle = false
        churn(seed: seed) { log, places, _ in
            var torn = words
            use(&words) { $0.record(log) }
            let (restored, layout) = (restore(&words), use(&words) { $0[.layout] })
            #expect(restored?.uses == log.uses && restored?.head == log.head)
            hasLeftCircle = hasLeftCircle || !log.isCircular
            #expect(layout == (hasLeftCircle ? 4 : 3))
            #expect(!hasLeftCircle || restored?.emptyRegions == log.emptyRegions)
            // The changed words are written in the order of their indexes, and the head last.
            let first = LastingHeader.Word.flashEmpty.rawValue
            let lost = places.dropLast().filter { !previous.contains($0) }
            for index in Array(first..<512) + [1] where torn[index] != words[index] {
                torn[index] = words[index]
                let crashed = restore(&torn)
                #expect(crashed != nil && !lost.contains { crashed?.contains($0) == true })
            }
            previous = log
        }
    }
}
