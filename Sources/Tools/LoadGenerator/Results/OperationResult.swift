/// A kind of operation whose latencies are recorded separately.
public enum OperationKind: Int, CaseIterable, Sendable {
    /// A read of one key.
    case get
    /// A read of several keys in one request.
    case multiGet
    /// A write of one key.
    case set
    /// A deletion of one key.
    case delete

    /// True if the operation can hit or miss.
    var isRead: Bool { self == .get || self == .multiGet }

    /// The name in tables and files.
    public var name: String {
        switch self {
        case .get: "get"
        case .multiGet: "mget"
        case .set: "set"
        case .delete: "delete"
        }
    }
}

extension OperationKind: Decodable {
    /// Decodes an operation from its name.
    public init(from decoder: any Decoder) throws {
        let json = try decoder.singleValueContainer()
        let name = try json.decode(String.self)
        guard let kind = Self.allCases.first(where: { $0.name == name }) else {
            throw DecodingError.dataCorruptedError(
                in: json, debugDescription: "unknown operation \(name)")
        }
        self = kind
    }
}

/// The results of all operations of one kind in one run.
public struct OperationResult: Decodable, Sendable {
    /// The kind of operation.
    public var kind: OperationKind
    /// The number of answered operations.
    public var requests: UInt64 = 0
    /// The number of keys read or written, which exceeds ``requests`` only for multi-gets.
    public var keys: UInt64 = 0
    /// The number of keys found.
    ///
    /// Zero for writes.
    public var hits: UInt64 = 0
    /// The number of operations that were answered with an error line, or lost their connection.
    public var errors: UInt64 = 0
    /// Latencies measured from each operation's scheduled send time, as a user would experience
    /// them.
    public var latency = LatencyHistogram()
    /// Latencies measured from each operation's actual send time, which excludes queueing in the
    /// load generator.
    public var serviceTime = LatencyHistogram()

    private enum CodingKeys: String, CodingKey {
        case requests, keys, hits, errors
        case kind = "operation"
        case latency = "latencyNs"
        case serviceTime = "latencyFromSendNs"
    }

    /// The hit ratio, 0 through 1; nil if there were no reads.
    public var hitRatio: Double? {
        !kind.isRead || keys == 0 ? nil : Double(hits) / Double(keys)
    }

    /// Merges the counts and latencies of `other` into this result.
    public mutating func add(_ other: OperationResult) {
        requests += other.requests
        keys += other.keys
        hits += other.hits
        errors += other.errors
        latency.add(other.latency)
        serviceTime.add(other.serviceTime)
    }
}
