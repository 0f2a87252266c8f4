import Glibc
import Primitives

/// Random numbers for resampling; the same seed gives the same numbers.
struct BootstrapResampler {
    private var random: SeededGenerator

    init(seed: UInt64) {
        random = SeededGenerator(seed: seed)
    }

    /// Returns a uniform random number strictly between 0 and 1.
    private mutating func unit() -> Double {
        (Double(random.next() >> 12) + 0.5) * 0x1p-52
    }

    /// Returns a random integer in `0..<bound`.
    mutating func index(below bound: Int) -> Int {
        Int(UInt64(bound).multipliedFullWidth(by: random.next()).high)
    }

    /// Draws `samples.count` samples with replacement, and returns their median.
    mutating func median(of samples: [MetricSample]) -> Double {
        var values: [Double] = []
        for _ in samples { values.append(samples[index(below: samples.count)].drawn(&self)) }
        return Console.median(values)
    }

    /// Draws a random number from the distribution Beta(a, b).
    mutating func beta(_ a: Double, _ b: Double) -> Double {
        let left = gamma(a)
        return left / (left + gamma(b))
    }

    /// A gamma variate for a shape of at least 1 (Marsaglia and Tsang, ACM TOMS 26(3), 2000).
    private mutating func gamma(_ shape: Double) -> Double {
        let d = max(shape, 1) - 1.0 / 3
        let c = 1 / (9 * d).squareRoot()
        while true {
            let x = normal()
            let cubeRoot = 1 + c * x
            guard cubeRoot > 0 else { continue }
            let v = cubeRoot * cubeRoot * cubeRoot
            if log(unit()) < 0.5 * x * x + d - d * v + d * log(v) { return d * v }
        }
    }

    /// A standard normal variate (Box and Muller, 1958).
    private mutating func normal() -> Double {
        (-2 * log(unit())).squareRoot() * cos(2 * .pi * unit())
    }
}
