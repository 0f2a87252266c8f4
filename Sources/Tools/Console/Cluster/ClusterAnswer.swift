/// A node's decoded JSON reply to a cluster command, which can be rendered as text.
protocol ClusterAnswer: Decodable, Sendable {
    /// Summary lines shown above the table.
    var heading: [(name: String, value: String)] { get }
    /// The table of details; nil if there is none.
    var rows: Table? { get }
    /// Renders the reply as text: first the `head` lines, then ``heading``, then the table.
    func text(after head: [(name: String, value: String)], styled: Bool) -> String
    /// Adds the columns that only a wide table has.
    mutating func widen()
    /// Shortens the keys in the table, for a terminal of this width.
    mutating func fit(to columns: Int)
    /// Replaces the client addresses of nodes with their names.
    mutating func use(_ names: MemberNames)
}

extension ClusterAnswer {
    var heading: [(name: String, value: String)] { [] }
    var rows: Table? { nil }
    mutating func widen() {}
    mutating func fit(to columns: Int) {}
    mutating func use(_ names: MemberNames) {}

    func text(after head: [(name: String, value: String)], styled: Bool) -> String {
        let lines = head + heading
        let text = aligned(lines, to: (lines.map(\.name.count).max() ?? 0) + 2)
        guard let rows else { return text }
        return text + (text.isEmpty ? "" : "\n") + rows.text(styled: styled)
    }
}

/// Returns a line for each name and value; the values begin at column `width`.
func aligned(_ lines: [(name: String, value: String)], to width: Int) -> String {
    lines.map { name, value in
        name + String(repeating: " ", count: width - name.count) + value + "\n"
    }.joined()
}

/// The cluster name, epoch and Raft leader, which most replies to cluster commands include.
struct ClusterHead: ClusterAnswer {
    let cluster: String
    let epoch: Int
    let leader: String?

    var heading: [(name: String, value: String)] {
        [
            ("cluster", cluster), ("epoch", "\(epoch)"),
            ("leader", printable(leader ?? "none known")),
        ]
    }
}

/// The answer to `kiln ring`.
struct RingAnswer: ClusterAnswer {
    struct Member: Decodable {
        let name, zone: String
        let weight, arcs: Int
        let share: Double
    }

    let placement: String
    /// The clients' hash in use and the next one; a standalone node sends neither.
    let function, crossing: String?
    let arcs, overrides: Int
    let members: [Member]

    var heading: [(name: String, value: String)] {
        var lines = [("placement", placement)]
        if let function, function != "xxh3" { lines.append(("follows", function)) }
        if let crossing { lines.append(("crossing to", crossing)) }
        return lines + [("arcs", "\(arcs)"), ("overrides", "\(overrides)")]
    }

    var rows: Table? {
        Table(["NAME", ">WEIGHT", "ZONE", ">ARCS", ">SHARE"], of: members) {
            [$0.name, "\($0.weight)", $0.zone, "\($0.arcs)", percentage($0.share)]
        }
    }
}

/// The answer to `kiln ring locate`.
struct LocationsAnswer: ClusterAnswer {
    struct Key: Decodable {
        let key, owner: String
        let position: String?
        let copies: [String]
    }

    let keys: [Key]

    var rows: Table? {
        Table(["KEY", "POSITION", "OWNER", "COPIES"], of: keys) {
            [listed($0.key), $0.position ?? "-", $0.owner, $0.copies.joined(separator: ", ")]
        }
    }
}

/// The answer to `kiln raft`.
struct RaftAnswer: ClusterAnswer {
    struct Follower: Decodable {
        let name: String
        let voter, installing: Bool
        let matchIndex, silentMs: Int
    }

    let node, role: String
    let term, commitIndex, lastIndex, snapshotIndex: Int
    let voters, learners: [String]
    let hasDisk: Bool
    let followers: [Follower]

    var heading: [(name: String, value: String)] {
        [
            ("node", printable(node)), ("role", role), ("term", "\(term)"),
            ("log", "committed \(commitIndex) of \(lastIndex), snapshot at \(snapshotIndex)"),
            ("voters", printable(voters.joined(separator: ", "))),
            ("learners", printable(learners.joined(separator: ", "))),
            ("disk", hasDisk ? "yes" : "no: this node does not vote"),
        ]
    }

    var rows: Table? {
        followers.isEmpty
            ? nil
            : Table(["FOLLOWER", "VOTES", ">MATCHES", ">SILENT MS", "SNAPSHOT"], of: followers) {
                [
                    $0.name, $0.voter ? "yes" : "no", "\($0.matchIndex)", "\($0.silentMs)",
                    $0.installing ? "installing" : "",
                ]
            }
    }
}

/// The answer to `kiln events`.
struct EventsAnswer: ClusterAnswer {
    let events: [ClusterEvent]

    var rows: Table? {
        Table(["TIME (UTC)", "EVENT"], of: events) { [DateText.text($0.timeUnixS), $0.text] }
    }
}

/// The answer to `kiln locks`.
struct LocksAnswer: ClusterAnswer {
    struct Lock: Decodable {
        let name, holder: String
        let token, connection, ttlS, waiters: Int
    }

    let count: Int
    let locks: [Lock]
    var columns: Int?

    mutating func fit(to columns: Int) { self.columns = columns }

    var heading: [(name: String, value: String)] {
        [("locks", "\(count)" + (locks.count < count ? ", of which \(locks.count) are shown" : ""))]
    }

    var rows: Table? {
        Table(["LOCK", ">TOKEN", "HOLDER", ">CONNECTION", ">TTL S", ">WAITERS"], of: locks) {
            [
                $0.name, "\($0.token)", $0.holder, "\($0.connection)", "\($0.ttlS)",
                "\($0.waiters)",
            ]
        }.fitted(to: columns, shortening: "LOCK")
    }
}

/// The reply to `kiln usage`: the memory used by keys with a given prefix, broken down by longer
/// prefixes.
struct UsageAnswer: ClusterAnswer {
    struct Part: Decodable {
        let prefix: String
        let items: Int
        let bytes, hitsPerS, evictionsPerS: Double
        let flashBytes: Double
    }

    let prefix: String
    let items: Int
    let bytes, hitsPerS, evictionsPerS: Double
    let flashBytes: Double
    let parts: [Part]
    /// The keys that no part covers.
    let other: Part
    let silent: [String]
    var columns: Int?

    mutating func fit(to columns: Int) { self.columns = columns }

    private var usesFlash: Bool { flashBytes > 0 }

    var heading: [(name: String, value: String)] {
        let lines = [
            ("keys", printable(prefix) + "*"), ("items", "\(items)"),
            ("bytes", byteText(bytes)), ("hits", rateText(hitsPerS)),
            ("evictions", rateText(evictionsPerS)),
        ]
        let missing = [("no answer", printable(silent.joined(separator: ", ")))]
        let flash = usesFlash ? [("on flash", byteText(flashBytes))] : []
        return lines + flash + (silent.isEmpty ? [] : missing)
    }

    var rows: Table? {
        let headings = ["KEYS", ">ITEMS", ">BYTES", ">SHARE", ">HITS/S", ">EVICTIONS/S"]
        var named = parts.map { (name: $0.prefix + "*", part: $0) }
        if other.items > 0 || other.hitsPerS + other.evictionsPerS >= 0.5 {
            named.append(("other", other))
        }
        return Table(headings + (usesFlash ? [">ON FLASH"] : []), of: named) { row in
            let part = row.part
            let cells = [
                row.name, "\(part.items)", byteText(part.bytes),
                percentage(bytes > 0 ? part.bytes / bytes : 0), decimal(part.hitsPerS, places: 0),
                decimal(part.evictionsPerS, places: 0),
            ]
            return usesFlash ? cells + [byteText(part.flashBytes)] : cells
        }.fitted(to: columns, shortening: "KEYS")
    }
}

/// The answer to `kiln config running`.
struct SettingsAnswer: ClusterAnswer {
    struct Setting: Decodable {
        let name, source: String
        let value: String?
    }

    let settings: [Setting]

    var rows: Table? {
        Table(["OPTION", "VALUE", "SOURCE"], of: settings) {
            [$0.name, $0.value ?? "-", $0.source]
        }
    }
}

/// The answer to `kiln flush`.
struct FlushAnswer: ClusterAnswer {
    let flushed: String

    var heading: [(name: String, value: String)] { [("flushed", printable(flushed))] }
}

/// The answer to `kiln leave`.
struct LeavingAnswer: ClusterAnswer {
    let leaving: String

    var heading: [(name: String, value: String)] { [("leaving", printable(leaving))] }
}

/// The answer to `kiln leave --dry-run`.
struct StopPlanAnswer: ClusterAnswer {
    let cost: StopCost

    init(from decoder: any Decoder) throws { cost = try StopCost(from: decoder) }

    func text(after head: [(name: String, value: String)], styled: Bool) -> String {
        let kept = "when \(printable(cost.node)) stops, it hands its items to the other nodes"
        return (cost.reason == nil ? kept : cost.text) + "\n"
    }
}

/// The reply to `kiln failover`.
struct FailoverAnswer: ClusterAnswer {
    let setting, inForce: String
    let reason: String?

    var heading: [(name: String, value: String)] {
        let exception = reason.map { ", but \(inForce) for now, because \($0)" } ?? ""
        return [("failover", printable(setting + exception))]
    }
}

/// The reply to `kiln after-outage`.
struct AfterOutageAnswer: ClusterAnswer {
    let setting: String

    var heading: [(name: String, value: String)] { [("after outage", printable(setting))] }
}

/// The reply to a command that changes the cluster's state.
struct ChangeAnswer: ClusterAnswer {
    let epoch: Int
    let done, warning: String?

    var heading: [(name: String, value: String)] {
        guard let done else { return [("done, epoch", "\(epoch)")] }
        return [("done", printable(done)), ("epoch", "\(epoch)")]
            + (warning.map { [("warning", printable($0))] } ?? [])
    }
}
