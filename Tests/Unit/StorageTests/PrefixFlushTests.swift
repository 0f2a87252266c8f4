// Prefix flushes: the items that they invalidate, their retention, and their limit.
import Primitives
import Testing

@testable import Storage

struct PrefixFlushTests {
    /// Flushes a prefix; what is stored afterwards is newer.
    private func flush(_ prefix: String, in bed: inout StoreBed) {
        let version = bed.attributes().version
        bed.store.flush(Array(prefix.utf8), below: version)
        bed.store.latestVersion = version
    }

    private func sweep(_ bed: inout StoreBed) {
        while bed.store.maintain(at: bed.clock.now) {}
    }

    @Test("a flush ends the keys under its prefix, and no others")
    func endsWhatBeginsSo() {
        var bed = StoreBed(limitBytes: 8 << 20)
        let (ended, others) = (
            ["user:42:", "user:42:a", "user:42:b"], ["user:42", "user:421:a", "u"]
        )
        for key in ended + others { bed.set(key, 10) }
        flush("user:42:", in: &bed)
        for key in ended { #expect(bed.count(key) == nil, "\(key)") }
        for key in others { #expect(bed.count(key) == 10, "\(key)") }
        let absence = bed.absence("user:42:a")
        #expect(absence == .flushed)
        bed.set("user:42:b", 20)
        #expect(bed.count("user:42:b") == 20, "what is stored afterwards stays")
    }

    @Test("flushes that overlap neither hide nor undo each other", arguments: [true, false])
    func overlaps(shorterFirst: Bool) {
        let prefixes = shorterFirst ? ["a:", "a:b:"] : ["a:b:", "a:"]
        var bed = StoreBed(limitBytes: 8 << 20)
        let keys = ["a:b:1", "a:c:1"]
        for key in keys { bed.set(key, 10) }
        flush(prefixes[0], in: &bed)
        for key in keys { bed.set(key, 20) }
        flush(prefixes[1], in: &bed)
        #expect(bed.count("a:b:1") == nil, "both flushes are of its prefixes")
        #expect(bed.count("a:c:1") == (shorterFirst ? 20 : nil))
        sweep(&bed)
        #expect(bed.count("a:b:1") == nil && bed.store.flushCount == 0)
        #expect(bed.store.statistics.items == (shorterFirst ? 1 : 0))
    }

    @Test("a sweep removes what was flushed, then the flush is forgotten")
    func sweepsAndForgets() {
        var bed = StoreBed(limitBytes: 64 << 20)
        for number in 0..<20_000 { bed.set("\(number % 2 == 0 ? "even" : "odd"):\(number)", 100) }
        flush("odd:", in: &bed)
        #expect(bed.store.flushCount == 1 && bed.store.statistics.items == 20_000)
        #expect(bed.store.floor > bed.store.minVersion)
        // Some are stored, and the index grows, while the sweep is under way.
        for number in 20_000..<60_000 {
            bed.set("odd:\(number)", 100)
            if number % 50 == 0 { _ = bed.store.maintain(at: bed.clock.now) }
        }
        sweep(&bed)
        #expect(bed.store.flushCount == 0 && bed.store.statistics.items == 50_000)
        #expect(bed.store.floor == bed.store.minVersion, "a read needs no look-up any more")
        #expect(bed.count("odd:1") == nil && bed.count("odd:59999") == 100)
        bed.store.checkInvariants(pool: bed.pool)
    }

    @Test("a miss is known to come of the flush when that is swept, too")
    func leavesTraces() {
        var bed = StoreBed(limitBytes: 8 << 20)
        for number in 0..<1_000 { bed.set("a:\(number)", 10) }
        flush("a:", in: &bed)
        sweep(&bed)
        #expect(bed.store.statistics.items == 0)
        let traced = (0..<1_000).count { bed.absence("a:\($0)") == .flushed }
        #expect(traced > 900, "\(traced) of 1000")
    }

    @Test("a sweep waits for versions that are newer than the flush")
    func waitsForNewerVersions() {
        var bed = StoreBed(limitBytes: 8 << 20)
        bed.set("a:1", 10)
        bed.store.flush(Array("a:".utf8), below: Version(epoch: 2, counter: 0))
        // While the shard stays in the old epoch, the flush also invalidates newly stored items.
        bed.set("a:2", 10)
        sweep(&bed)
        #expect(bed.count("a:1") == nil && bed.count("a:2") == nil)
        #expect(bed.store.hasUnsweptFlushes && bed.store.flushCount == 1)
        bed.store.latestVersion = Version(epoch: 2, counter: 0)
        sweep(&bed)
        #expect(!bed.store.hasUnsweptFlushes && bed.store.statistics.items == 0)
    }

    @Test("there is room for so many prefixes, and a sweep makes some")
    func limit() {
        var bed = StoreBed(limitBytes: 8 << 20)
        func hasRoom(_ prefix: String) -> Bool {
            bed.store.hasRoom(forFlushOf: Array(prefix.utf8))
        }
        for number in 0..<PrefixFlush.limit {
            #expect(hasRoom("\(number):"))
            flush("\(number):", in: &bed)
        }
        #expect(!hasRoom("one more"))
        #expect(hasRoom("7:"), "one that is known counts once")
        sweep(&bed)
        #expect(hasRoom("one more"))
    }

    @Test("sweeps that follow each other rest in between, unless the table fills up")
    func rests() {
        var bed = StoreBed(limitBytes: 64 << 20)
        for number in 0..<10_000 { bed.set("a:\(number)", 10) }
        flush("b:", in: &bed)
        while bed.store.maintain(at: bed.clock.now) { bed.clock.advance(milliseconds: 1) }
        #expect(bed.store.flushCount == 0)
        flush("b:", in: &bed)
        sweep(&bed)
        #expect(bed.store.flushCount == 1, "it rests")
        for number in 0..<PrefixFlush.limit / 2 { flush("\(number):", in: &bed) }
        sweep(&bed)
        #expect(bed.store.flushCount == 0)
        flush("b:", in: &bed)
        bed.clock.advance(seconds: 10)
        sweep(&bed)
        #expect(bed.store.flushCount == 0)
    }

    @Test("sweeps rest though a cluster has many flushes remembered that are swept")
    func restsWhileMuchIsRemembered() {
        var bed = StoreBed(limitBytes: 64 << 20)
        for number in 0..<10_000 { bed.set("a:\(number)", 10) }
        let count = PrefixFlush.limit - 1
        let flushes = (1...count + 1).map {
            PrefixFlush(Array("\($0):".utf8), number: UInt64($0), epoch: 1)
        }
        func remember(_ known: Int, _ flushes: [PrefixFlush]) {
            let version = bed.attributes().version
            bed.store.remember(flushes, after: UInt64(known), below: version)
            bed.store.latestVersion = version
        }
        remember(0, Array(flushes[..<count]))
        while bed.store.maintain(at: bed.clock.now) { bed.clock.advance(milliseconds: 1) }
        #expect(!bed.store.hasUnsweptFlushes && bed.store.flushCount == count)
        remember(count, flushes)
        sweep(&bed)
        let isResting = bed.store.hasUnsweptFlushes
        #expect(isResting)
        bed.clock.advance(seconds: 10)
        sweep(&bed)
        #expect(bed.store.hasUnsweptFlushes == false)
    }

    /// Other nodes may still send flushed items, so a flush is kept as long as the cluster keeps
    /// it.
    @Test("flushes of a cluster are remembered when they are swept")
    func remembers() {
        var bed = StoreBed(limitBytes: 8 << 20)
        let old = Version(epoch: 0, counter: 1)
        let flushes = (2...4).map { PrefixFlush(Array("\($0):".utf8), number: $0, epoch: 1) }
        func isFlushed(_ key: String, after number: UInt64? = nil) -> Bool {
            let key = Array(key.utf8)
            guard let number else { return bed.store.isFlushed(key.span.bytes, old) }
            return bed.store.isFlushed(key.span.bytes, after: number)
        }
        func remember(_ flushes: [PrefixFlush], after known: UInt64) {
            let version = bed.attributes().version
            bed.store.remember(flushes, after: known, below: version)
            bed.store.latestVersion = version
        }
        remember(Array(flushes[..<2]), after: 0)
        sweep(&bed)
        #expect(!bed.store.hasUnsweptFlushes && bed.store.flushCount == 2)
        #expect(bed.store.sweptVersion == bed.store.latestVersion)
        #expect(isFlushed("2:a") && isFlushed("3:a") && !isFlushed("4:a"))
        #expect(isFlushed("3:a", after: 2) && !isFlushed("3:a", after: 3))
        #expect(!isFlushed("2:a", after: 2))
        remember(Array(flushes[1...]), after: 3)
        #expect(!isFlushed("2:a") && isFlushed("3:a") && isFlushed("4:a"))
        // Not swept yet: it stays, whatever the cluster remembers.
        remember([], after: 4)
        #expect(!isFlushed("3:a") && isFlushed("4:a"))
        bed.clock.advance(seconds: 10)
        sweep(&bed)
        remember([], after: 4)
        #expect(bed.store.flushCount == 0)
    }

    /// The cluster forgets what a shorter prefix covers, and then has room for as many again.
    @Test("a shorter prefix takes the place of longer ones, while a hand-off comes, too")
    func coversLongerOnes() {
        var bed = StoreBed(limitBytes: 8 << 20)
        var number: UInt64 = 0
        func remember(_ prefixes: [String]) {
            number += 1
            let flushes = prefixes.map { PrefixFlush(Array($0.utf8), number: number, epoch: 1) }
            let version = bed.attributes().version
            bed.store.remember(flushes, after: number - 1, below: version, keepsOthers: true)
            bed.store.latestVersion = version
        }
        for _ in 0..<20 {
            remember((0..<50).map { "post:\($0):" })
            remember(["post:"])
            #expect(bed.store.flushCount == 1)
        }
    }

    @Test("the flush of an empty prefix ends what is there, and nothing older that comes later")
    func endsAll() {
        var bed = StoreBed(limitBytes: 8 << 20)
        for key in ["a", "b:c"] { bed.set(key, 10) }
        let old = bed.attributes()
        flush("", in: &bed)
        #expect(bed.count("a") == nil && bed.count("b:c") == nil)
        sweep(&bed)
        #expect(bed.store.flushCount == 0 && bed.store.statistics.items == 0)
        let key = Array("a".utf8)
        let isFlushed = bed.store.isFlushed(key.span.bytes, old.version)
        #expect(!isFlushed)
    }

    /// Flushes may add 10 % to a get's instructions, or about three lookups; typical prefixes have
    /// up to seven lengths.
    @Test("the number of look-ups hardly grows with the lengths of prefixes")
    func looksUpFewTimes() {
        #expect(FlushedPrefixes.steps(0) == 0 && FlushedPrefixes.steps(1) == 1)
        #expect(FlushedPrefixes.steps(7) == 3)
        #expect(FlushedPrefixes.steps(PrefixFlush.prefixLimit) == 8)
        // Prefixes of all lengths, of which each key has many.
        var table = FlushedPrefixes(secret: 3)
        let word = [UInt8](repeating: 97, count: PrefixFlush.prefixLimit)
        for length in 1...word.count where length % 3 > 0 {
            let bound = Version(epoch: 0, counter: UInt64(length))
            table.add(PrefixFlush(Array(word[..<length]), number: 0, epoch: 0), below: bound)
        }
        for length in 1...word.count {
            let key = word[..<length] + [98]
            let longest = length % 3 > 0 ? length : length - 1
            let newest = Version(epoch: 0, counter: UInt64(longest))
            let (old, new) = key.withUnsafeBytes { key in
                (table.covers(key, Version(value: newest.value - 1)), table.covers(key, newest))
            }
            #expect(old && !new, "\(length)")
        }
    }

    @Test("the table agrees with a list", arguments: [3, 9, 40])
    func agreesWithAList(longest: Int) {
        var random = SeededGenerator(seed: 5)
        var table = FlushedPrefixes(secret: random.next())
        var list: [[UInt8]: Version] = [:]
        var unnumbered = Version.lowest
        func word(_ limit: Int) -> [UInt8] {
            (0..<Int.random(in: 1...limit, using: &random)).map { _ in
                UInt8.random(in: 97...99, using: &random)
            }
        }
        for turn in 1...20_000 {
            let version = Version(epoch: 0, counter: UInt64(turn))
            switch Int.random(in: 0..<100, using: &random) {
            case 0..<10:
                let prefix = word(longest)
                table.add(PrefixFlush(prefix, number: UInt64(turn), epoch: 0), below: version)
                list = list.filter { !$0.key.starts(with: prefix) }
                list[prefix] = version
            case 10 where turn % 7 == 0:
                let bound = Version(epoch: 0, counter: UInt64(turn / 2))
                table.removeAll { $0.minVersion <= bound }
                list = list.filter { $0.value > bound }
                if unnumbered <= bound { unnumbered = .lowest }
            case 11 where turn % 7 == 0:
                // All the node's items are invalid, but its flushes still apply to items from other
                // nodes.
                table.add(PrefixFlush([], number: 0, epoch: 0), below: version)
                unnumbered = version
            default:
                let key = word(longest + 5)
                let age = Version(
                    epoch: 0, counter: UInt64.random(in: 0...UInt64(turn), using: &random))
                let isLater = list.contains { key.starts(with: $0.key) && age < $0.value }
                let (found, foundLater) = key.withUnsafeBytes {
                    (table.covers($0, age), table.covers($0, after: age.value))
                }
                if found != (isLater || age < unnumbered) || foundLater != isLater {
                    Issue.record("\(key) at \(age) in turn \(turn)")
                }
            }
            let count = list.count + (unnumbered > .lowest ? 1 : 0)
            if table.count != count { Issue.record("\(table.count) in turn \(turn)") }
        }
        #expect(table.newest == max(unnumbered, list.values.max() ?? .lowest))
    }
}
