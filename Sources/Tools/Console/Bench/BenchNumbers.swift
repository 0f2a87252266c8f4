// Formats benchmark numbers with three significant digits and a unit.
import LoadGenerator

/// `value` with `places` decimals; `-` when it is not a finite number.
public func decimal(_ value: Double, places: Int) -> String {
    var scale = 1.0
    for _ in 0..<places { scale *= 10 }
    let scaled = (value.magnitude * scale).rounded()
    guard scaled < 9e18 else { return "-" }
    let digits = String(UInt64(scaled))
    let sign = value < 0 && scaled > 0 ? "-" : ""
    guard places > 0 else { return sign + digits }
    let padded = String(repeating: "0", count: max(0, places + 1 - digits.count)) + digits
    return "\(sign)\(padded.dropLast(places)).\(padded.suffix(places))"
}

/// Formats `value` with three significant digits, or as a whole number if it is 100 or more.
func threeDigits(_ value: Double) -> String {
    switch value.magnitude {
    case ..<9.995: decimal(value, places: 2)
    case ..<99.95: decimal(value, places: 1)
    default: decimal(value, places: 0)
    }
}

/// Formats a duration with a suitable unit: `8.12 us`, `412 us`, `12.3 ms`, `1.50 s`.
public func duration(nanoseconds: Double) -> String {
    switch nanoseconds {
    case ..<999.5: "\(decimal(nanoseconds, places: 0)) ns"
    case ..<999.5e3: "\(threeDigits(nanoseconds / 1e3)) us"
    case ..<999.5e6: "\(threeDigits(nanoseconds / 1e6)) ms"
    default: "\(threeDigits(nanoseconds / 1e9)) s"
    }
}

/// Formats a latency with a suitable unit.
func duration(_ nanoseconds: UInt64) -> String {
    duration(nanoseconds: Double(nanoseconds))
}

/// Formats the latency at each of `percentiles`, followed by the maximum latency.
func durations(_ latency: LatencyHistogram, at percentiles: [Double]) -> [String] {
    percentiles.map { duration(latency.nanoseconds(atPercentile: $0)) }
        + [duration(latency.longestNanoseconds)]
}

/// Formats a fraction as a percentage with one decimal; `-` for nil.
public func percentage(_ share: Double?) -> String {
    share.map { "\(decimal($0 * 100, places: 1)) %" } ?? "-"
}

/// Formats a rate per second, such as `123456/s`, with at least three digits.
func rateText(_ rate: Double) -> String {
    "\(threeDigits(rate))/s"
}

/// Formats a number of bytes with a suitable unit: `7.76 GiB`.
public func byteText(_ bytes: UInt64) -> String {
    var value = Double(bytes)
    let units = ["B", "KiB", "MiB", "GiB", "TiB"]
    var unit = 0
    while value >= 1_000, unit + 1 < units.count {
        value /= 1_024
        unit += 1
    }
    return unit == 0 ? "\(bytes) B" : "\(threeDigits(value)) \(units[unit])"
}

/// Formats an estimated, possibly fractional number of bytes.
func byteText(_ bytes: Double) -> String { byteText(UInt64(max(0, bytes))) }

/// Returns `count` with the singular or plural of a noun.
func counted(_ count: Int, _ noun: String) -> String {
    count == 1 ? "1 \(noun)" : "\(count) \(noun)s"
}

/// Returns `once` or `2 times`.
func timesText(_ count: some BinaryInteger) -> String { count == 1 ? "once" : "\(count) times" }
