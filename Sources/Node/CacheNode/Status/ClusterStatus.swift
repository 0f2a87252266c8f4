// The verdict of `kiln status` and of the dashboard's banner.
internal import NodeControl
internal import NodeTransport
internal import Primitives

/// The answer to one question about a cache.
struct StatusCheck: Equatable {
    /// The seriousness of a finding.
    enum Level: Int, Comparable {
        case ok, warning, critical

        static func < (one: Self, other: Self) -> Bool { one.rawValue < other.rawValue }
    }

    /// The question's short name, which is empty until ``ClusterStatus`` sets it.
    var topic = ""
    var level = Level.ok
    /// The finding, as a sentence.
    var finding: String
    /// The explanation and the advice, in sentences.
    var advice = ""
    /// The arguments of a `kiln` command that cures the problem, or that shows its cause.
    var command: String?

    static func ok(_ finding: String, _ advice: String = "") -> Self {
        Self(finding: finding, advice: advice)
    }

    static func warning(_ finding: String, _ advice: String, run command: String? = nil) -> Self {
        Self(level: .warning, finding: finding, advice: advice, command: command)
    }
}

/// The answers to all questions about a cache.
struct ClusterStatus {
    /// The findings, in the order of their importance; only `near-nodes` may have none.
    let checks: [StatusCheck]
    /// The members of the answer that `kiln backup` shows.
    private let (reserves, sessions): ([JSONText], [JSONText])

    init(_ facts: StatusFacts) {
        (reserves, sessions) = (facts.reserveRows, facts.sessionRows)
        if var check = facts.guestCheck {
            check.topic = "serving"
            checks = [check]
            return
        }
        let topics: [(String, [StatusCheck])] = [
            ("serving", facts.serving), ("near-nodes", facts.nearMembers + facts.nearNodes),
            ("resilience", facts.resilience + facts.sessionAdvice),
            ("freshness", facts.freshness), ("hot-keys", [facts.heat]),
            ("capacity", facts.capacity), ("versions", [facts.versions]),
            ("security", facts.security),
        ]
        checks = topics.flatMap { topic, checks in
            checks.map { check in
                var check = check
                check.topic = topic
                return check
            }
        }
    }

    /// The first of the most serious findings.
    var verdict: StatusCheck { checks.reduce(checks[0]) { $1.level > $0.level ? $1 : $0 } }

    /// The answer to the verb `status`.
    var json: JSONText {
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("level", "\(verdict.level)")
        json.add("verdict", verdict.finding)
        json.add("checks", checks.map(Self.line(of:)))
        json.add("reserves", reserves)
        json.add("unprotected_sessions", sessions)
        return json
    }

    private static func line(of check: StatusCheck) -> JSONText {
        var json = JSONText()
        json.add("topic", check.topic)
        json.add("level", "\(check.level)")
        json.add("finding", check.finding)
        json.add("advice", check.advice)
        json.add("command", optional: check.command.map { "kiln \($0)" })
        return json
    }
}
