/// An event in the answer to `kiln events` or `kiln top`.
struct ClusterEvent: Decodable, Equatable, Sendable {
    let timeUnixS: Int64
    let text: String
    /// The event's kind; nil in the answer to `kiln top`.
    let kind: String?
}

/// Selects the events to show.
public struct EventFilter: Equatable, Sendable {
    /// The kinds of events to show; empty for all.
    public var kinds: [String]
    /// The time span to show, in seconds since 1970.
    public var times: ClosedRange<Int64>

    /// All kinds of events.
    public static let allKinds = [
        "cluster", "member", "leader", "serving", "move", "flush", "hot-key", "lock",
    ]

    /// Creates a filter; without arguments it keeps all events.
    public init(kinds: [String] = [], since: Int64? = nil, until: Int64? = nil) {
        self.kinds = kinds
        let first = since ?? .min
        times = first...max(first, until ?? .max)
    }

    /// Returns true if `event` matches the filter's time span and kinds.
    private func keeps(_ event: ClusterEvent) -> Bool {
        times.contains(event.timeUnixS) && (kinds.isEmpty || kinds.contains { $0 == event.kind })
    }

    /// Returns a `kiln events` reply without the events that do not match the filter.
    ///
    /// `json` must be valid JSON, and `events` must be the events decoded from it.
    func filtered(_ json: [UInt8], _ events: [ClusterEvent]) -> [UInt8] {
        let members = jsonParts(of: json[...]).map { member in
            guard member.starts(with: "\"events\"".utf8) else { return Array(member) }
            let kept = zip(jsonParts(of: member), events).filter { keeps($0.1) }.map(\.0)
            return Array("\"events\":[".utf8) + kept.joined(separator: ",".utf8) + "]".utf8
        }
        return Array("{".utf8) + members.joined(separator: ",".utf8) + "}".utf8
    }
}
