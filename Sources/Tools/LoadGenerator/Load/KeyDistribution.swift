// Distributions of requests over keys.

/// A distribution from which keys are drawn.
public enum KeyDistribution: Equatable, Sendable {
    /// All keys are equally likely.
    case uniform
    /// The key of rank r is drawn with a probability proportional to r^-exponent.
    case zipf(exponent: Double)
    /// `count` hot keys together receive the fraction `share` of all requests.
    case hotspot(count: UInt64, share: Double)
    /// A Zipf distribution with exponent 0.99 whose set of hot keys changes every `seconds`.
    case shift(seconds: Double)
    /// All keys in order, repeatedly.
    case sequential
    /// The newest keys are requested most often (Zipf 0.99 by age), and every write adds a key.
    case latest
    /// The operations of a recorded trace.
    case trace(TraceFile)

    /// The default Zipf exponent, the same as in the YCSB benchmark.
    static let defaultExponent = 0.99

    /// Parses `--keys`: `uniform`, `zipf:S`, `hotspot:K/P` (P in percent), `shift:SECONDS`,
    /// `sequential`, `latest` or `trace:FILE`.
    public init(_ text: String) throws(LoadError) {
        let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        let argument = parts.count > 1 ? String(parts[1]) : nil
        switch (parts[0], argument) {
        case ("uniform", nil): self = .uniform
        case ("sequential", nil): self = .sequential
        case ("latest", nil): self = .latest
        case ("zipf", nil): self = .zipf(exponent: Self.defaultExponent)
        case ("zipf", let number?):
            guard let exponent = Double(number), exponent > 0, exponent <= 10 else {
                throw Self.malformed(text, "zipf:S with S above 0 and at most 10")
            }
            self = .zipf(exponent: exponent)
        case ("hotspot", let numbers?): self = try Self.hotspot(numbers, text)
        case ("shift", let number?):
            guard let seconds = Double(number), seconds > 0, seconds <= 86_400 else {
                throw Self.malformed(text, "shift:SECONDS with at most 86400 seconds")
            }
            self = .shift(seconds: seconds)
        case ("trace", let file?): self = .trace(try TraceFile(reading: file))
        default:
            throw Self.malformed(
                text,
                "uniform, zipf:S, hotspot:K/P, shift:SECONDS, sequential, latest or trace:FILE")
        }
    }

    private static func hotspot(
        _ numbers: String, _ text: String
    ) throws(LoadError) -> KeyDistribution {
        let parts = numbers.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, let count = UInt64(parts[0]), count > 0,
            let percent = Double(parts[1]), percent > 0, percent <= 100
        else { throw malformed(text, "hotspot:K/P: K keys receive P percent of the requests") }
        return .hotspot(count: count, share: percent / 100)
    }

    private static func malformed(_ text: String, _ expected: String) -> LoadError {
        .malformed(setting: "--keys", text: text, expected: expected)
    }
}
