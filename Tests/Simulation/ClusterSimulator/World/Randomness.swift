// Random draws from the run's seed. Each part of the world has its own stream, so that turning off
// one fault does not change the draws of the others.

import Primitives

extension SeededGenerator {
    /// The stream that belongs to `purpose` under `seed`.
    init(seed: UInt64, purpose: UInt64) {
        var mixer = SeededGenerator(seed: seed ^ (purpose &* 0xD6E8_FEB8_6659_FD93))
        self.init(seed: mixer.next())
    }

    /// Returns a random number in `0..<bound`.
    mutating func below(_ bound: Int) -> Int {
        precondition(bound > 0, "cannot draw below \(bound)")
        // The bias is at most bound / 2^64: no test here could see it.
        return Int(truncatingIfNeeded: next().multipliedFullWidth(by: UInt64(bound)).high)
    }

    /// Returns a random number in the range.
    mutating func within(_ range: ClosedRange<Int64>) -> Int64 {
        range.lowerBound + Int64(below(Int(range.upperBound - range.lowerBound) + 1))
    }

    /// True in `permille` of 1,000 draws.
    mutating func chance(permille: Int) -> Bool {
        permille > 0 && below(1_000) < permille
    }

    /// One of `choices`, or nil when there are none.
    mutating func pick<Element>(_ choices: [Element]) -> Element? {
        choices.isEmpty ? nil : choices[below(choices.count)]
    }
}
