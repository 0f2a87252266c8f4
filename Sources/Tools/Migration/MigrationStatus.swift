import Primitives
import Console
import MigrationRules

/// The state of a run, as the progress line and the final report show it.
struct MigrationStatus: Report {
    enum Phase: String {
        case starting, listing, copying
        /// The copy is complete, and the source still has clients.
        case following
        /// The last pass is running.
        case verifying
        /// The source has no clients, and the target has no stale items.
        case safe
        /// `--once` has finished.
        case done
        case reconnecting
        /// The run ended before the move was done.
        case stopped
    }

    let source: Side
    let start = now()
    var phase = Phase.starting
    var listed = 0
    var waiting = 0
    var counts = Ledger.Counts()
    var deletedOnSource = 0
    var deletedOnTarget = 0
    /// The number of keys that all passes have deleted on the target.
    var deletedByPasses = 0
    var lastPass: PassProgress?
    /// The longest time in the last second from a logged change to the deletion on the other side.
    var lag = 0.0
    var longestLag = 0.0
    /// The age of the oldest change that no log has reported and no pass has looked for.
    var unloggedLag = 0.0
    /// The number of checks that found that a log had dropped lines.
    var gaps = 0
    var commandsPerSecond = 0
    var quietSeconds = 0.0
    var clients: [Client] = []

    init(source: Side) { self.source = source }

    /// The number of items that were left out for each reason; the way back copies nothing.
    var omissions: [(reason: Omission, count: Int)] {
        Omission.allCases.map { ($0, source == .memcached ? counts.omitted[$0.rawValue] : 0) }
    }

    private var deleted: (memcached: Int, kiln: Int) {
        source == .kiln ? (deletedOnTarget, deletedOnSource) : (deletedOnSource, deletedOnTarget)
    }

    func table(styled: Bool) -> String {
        var rows = [("items in \(source.name)", "\(listed)")]
        if source == .memcached {
            rows += [
                ("copied", "\(counts.copied)"), ("copied after a change", "\(counts.refreshed)"),
            ]
        }
        rows.append(("already equal", "\(counts.matched)"))
        rows += omissions.filter { $0.count > 0 }.map { ("left out: \($0.label)", "\($1)") }
        rows.append(("deleted in Kiln", "\(deleted.kiln)"))
        rows.append(("deleted in memcached", "\(deleted.memcached)"))
        rows.append(("deleted in \(source.other.name) by passes", "\(deletedByPasses)"))
        if let lastPass {
            rows.append(
                ("deleted by the last pass", "\(lastPass.deleted) of \(lastPass.targetItems)"))
        }
        rows.append(("longest lag of a logged change", duration(nanoseconds: longestLag * 1e9)))
        rows.append(("time", "\(decimal(now() - start, places: 1)) s"))
        return Table([phase.rawValue.uppercased(), ">"], of: rows) { [$0, $1] }.text(styled: styled)
            + Client.table(clients, of: source, styled: styled)
    }

    var json: JSONText {
        let last: JSONText? = lastPass.map {
            .object([("items", .integer($0.targetItems)), ("deleted", .integer($0.deleted))])
        }
        let members: [(String, JSONText)] = [
            ("phase", .string(phase.rawValue)), ("source", .string(source.name.lowercased())),
            ("seconds", .rounded(now() - start)), ("listed", .integer(listed)),
            ("waiting", .integer(waiting)), ("copied", .integer(counts.copied)),
            ("refreshed", .integer(counts.refreshed)), ("matched", .integer(counts.matched)),
            ("left_out", .object(omissions.map { ($0.member, .integer($1)) })),
            ("deleted_in_kiln", .integer(deleted.kiln)),
            ("deleted_in_memcached", .integer(deleted.memcached)), ("last_pass", last ?? .null),
            ("deleted_by_passes", .integer(deletedByPasses)),
            ("lag_s", .rounded(lag)), ("longest_lag_s", .rounded(longestLag)),
            ("unlogged_lag_s", .rounded(unloggedLag)), ("log_gaps", .integer(gaps)),
            ("commands_per_s", .integer(commandsPerSecond)), ("quiet_s", .rounded(quietSeconds)),
            ("clients", .array(clients.map(\.json))),
        ]
        return .report(kind: "migration", members)
    }
}

extension JSONText {
    /// Creates a number with three decimals.
    static func rounded(_ value: Double) -> JSONText { .real((value * 1_000).rounded() / 1_000) }
}

extension Omission {
    /// The reason's name in JSON.
    var member: String {
        switch self {
        case .conflicting: "conflicting"
        case .tooLarge: "too_large"
        case .noRoom: "no_room"
        case .longBinaryKey: "long_binary_key"
        case .gone: "gone"
        case .changedInKiln: "changed_in_kiln"
        case .copyingStopped: "copying_stopped"
        }
    }

    var label: String {
        switch self {
        case .conflicting: "different values on several servers, or not on their own"
        case .tooLarge: "larger than Kiln's -I"
        case .noRoom: "no room in Kiln"
        case .longBinaryKey: "binary key over 186 bytes"
        case .gone: "deleted, expiring or marked stale"
        case .changedInKiln: "changed in Kiln"
        case .copyingStopped: "copying had stopped"
        }
    }

    /// The warning for the first item that is left out for this reason; nil if that is routine.
    var warning: String? {
        switch self {
        case .tooLarge:
            "some items are larger than Kiln's -I and are left out: raise -I to copy them"
        case .noRoom:
            "Kiln is full, so the least recently used items are left out: raise -m or add nodes"
        case .longBinaryKey:
            "binary keys over 186 bytes (from memcached 1.6.9: all binary keys) are left out,"
                + " because the text protocol cannot name them"
        case .conflicting, .gone, .changedInKiln, .copyingStopped: nil
        }
    }
}
