import Primitives
import Testing

@testable import Routing

/// Tests the merging of multi-key reads from several nodes, in every order of answers.
@Suite struct HitMergeTests {
    /// One key of a line, as the test made it up.
    private struct Key {
        var name: String
        /// The part that is asked for it; nil for this node's own.
        var part: Int?
        /// The answer of `get` or `gets` to it; empty for a miss.
        var hit: String
    }

    private static func draw(_ random: inout SeededGenerator) -> [Key] {
        let parts = Int.random(in: 1...4, using: &random)
        let hasVersions = Bool.random(using: &random)
        // Names that share a prefix, with lengths around the machine word size.
        let names = (0..<20).map { String(repeating: "k", count: $0) + "\($0 % 3)" }
        return (0..<Int.random(in: 2...64, using: &random)).map { _ in
            let name = names.randomElement(using: &random) ?? "k"
            // A key has one owner and one value, however often it is asked for.
            let place = Int(name.count) % (parts + 1)
            let value = ["", "VALUE k0 0 1", "x\r\nEND", String(repeating: "v", count: name.count)]
            let text = value[name.count % 4]
            let version = hasVersions ? " \(name.count)" : ""
            return Key(
                name: name, part: place == parts ? nil : place,
                hit: name.count % 5 == 0
                    ? "" : "VALUE \(name) 7 \(text.utf8.count)\(version)\r\n\(text)\r\n")
        }
    }

    /// Records the key order as a loop does, numbering parts by their first keys.
    private static func gather(
        _ keys: [Key], into order: inout GatheredOrder
    ) -> ([Int: Int], own: String) {
        var numbers: [Int: Int] = [:]
        var own = ""
        order.begin(at: 100)
        for key in keys {
            guard let part = key.part else {
                own += key.hit
                continue
            }
            if numbers[part] == nil { numbers[part] = order.addPart() }
            order.add(numbers[part] ?? 0, at: 100 + own.utf8.count)
        }
        order.addOwnHits(upTo: 100 + own.utf8.count)
        return (numbers, own)
    }

    @Test(arguments: UInt64(0)..<400)
    func hitsComeInTheOrderOfTheKeys(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let keys = Self.draw(&random)
        var order = GatheredOrder()
        let (numbers, own) = Self.gather(keys, into: &order)
        guard !numbers.isEmpty else { return }
        let merge = HitMerge(order, ownHits: Array(own.utf8))
        for (part, number) in numbers.sorted(by: { $0.key < $1.key }) {
            let asked = keys.filter { $0.part == part }.map { " " + $0.name }.joined()
            Array(asked.utf8).withUnsafeBytes { merge.ask(number, $0) }
        }
        let lost = Bool.random(using: &random) ? numbers.keys.min() : nil
        var output = Array("before".utf8)
        for (part, number) in numbers.sorted(by: { $0.key < $1.key }).shuffled(using: &random) {
            let answer = part == lost ? "" : keys.filter { $0.part == part }.map(\.hit).joined()
            Array(answer.utf8).withUnsafeBytes { hits in
                if merge.complete(number, hits) { merge.compose(number, hits, into: &output) }
            }
        }
        let expected = keys.filter { $0.part == nil || $0.part != lost }.map(\.hit).joined()
        #expect(String(decoding: output, as: UTF8.self) == "before" + expected, "seed \(seed)")
    }

    /// An owner's answer is validated byte by byte, so truncation only loses hits.
    @Test func aCutAnswerIsAMiss() {
        let first = "VALUE a 0 1\r\n1\r\n"
        let second = "VALUE b 0 5\r\n22222\r\n"
        let hits = Array((first + second).utf8)
        for length in 0...hits.count {
            var order = GatheredOrder()
            order.begin(at: 0)
            let part = order.addPart()
            for own in [0, 3, 3] { order.add(part, at: own) }
            let merge = HitMerge(order, ownHits: Array("own".utf8))
            Array(" a b c".utf8).withUnsafeBytes { merge.ask(part, $0) }
            var output: [UInt8] = []
            Array(hits[..<length]).withUnsafeBytes { hits in
                #expect(merge.complete(part, hits))
                merge.compose(part, hits, into: &output)
            }
            let expected =
                (length < first.utf8.count ? "" : first) + "own"
                + (length < hits.count ? "" : second)
            #expect(String(decoding: output, as: UTF8.self) == expected, "cut at \(length)")
        }
    }
}
