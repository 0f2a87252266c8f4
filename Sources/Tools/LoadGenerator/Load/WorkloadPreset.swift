/// A standard benchmark workload from the literature.
public enum WorkloadPreset: String, CaseIterable, Sendable {
    /// YCSB workload A: 50 % updates, Zipf-distributed keys and 1,000-byte values (Cooper et al.,
    /// SoCC 2010, table 2).
    case ycsbA = "ycsb-a"
    /// YCSB workload B: 5 % updates and Zipf-distributed keys.
    case ycsbB = "ycsb-b"
    /// YCSB workload C: only reads, with Zipf-distributed keys.
    case ycsbC = "ycsb-c"
    /// YCSB D: 5 % inserts, the newest keys are read most.
    case ycsbD = "ycsb-d"
    /// Facebook's general-purpose pool: 30 reads per write, Pareto-distributed value sizes, keys of
    /// about 30 bytes (Atikoglu et al., SIGMETRICS 2012, sections 3 and 5).
    case etc

    /// Applies the settings that this workload defines, and keeps the others.
    public func apply(to settings: inout LoadSettings) {
        settings.keys = self == .ycsbD ? .latest : .zipf(exponent: KeyDistribution.defaultExponent)
        switch self {
        case .ycsbA: settings.writeShare = 0.5
        case .ycsbB, .ycsbD: settings.writeShare = 0.05
        case .ycsbC: settings.writeShare = 0
        case .etc: settings.writeShare = 1.0 / 31
        }
        settings.valueSizes = self == .etc ? .etc : .fixed(1_000)
        if self == .etc { settings.keyBytes = 30 }
    }
}
