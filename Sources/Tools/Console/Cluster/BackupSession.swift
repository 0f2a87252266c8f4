// The steps of `kiln backup`: change the list, wait for the protection, and show it.
public import ToolClient
internal import Glibc
internal import Primitives

/// The reply to `kiln backup`.
struct BackupAnswer: ClusterAnswer {
    struct Owner: Decodable {
        let name: String
        let backupNode: String?
        let ownedShare, protectedShare: Double
        let missingCopies: Int
        let sharesMachine: Bool

        /// The reason why a backup that has been sent does not protect all keys.
        var warning: String? {
            let node = printable(backupNode ?? "its backup node")
            if sharesMachine { return "\(printable(name)) and \(node) share a machine" }
            guard missingCopies > 0 else { return nil }
            return "\(node) had no room for \(missingCopies) of \(printable(name))'s items"
        }
    }

    struct Count: Decodable {
        let prefix: String
        let items, copies: Int
        /// True for a prefix that `kiln init` chooses by itself.
        let isDefault: Bool

        var text: String {
            guard items > 0 else { return "none match \(printable(prefix))" }
            return "\(items) of \(printable(prefix)), \(copies) with a backup"
        }
    }

    /// A node's backed-up items, and the size up to which it does not evict them.
    struct Reserve: Decodable {
        let name: String
        let bytes, limitBytes, evictions: Int

        var json: JSONText {
            .object([
                ("name", .string(name)), ("bytes", .integer(bytes)),
                ("limit_bytes", .integer(limitBytes)), ("evictions", .integer(evictions)),
            ])
        }

        var text: String {
            let limit = byteText(Double(limitBytes))
            let use =
                limitBytes == 0
                ? "has none"
                : "uses \(BackupAnswer.percent(Double(bytes) / Double(limitBytes))) of \(limit)"
            let evicted = evictions == 0 ? "" : ", and has evicted \(evictions) backed-up items"
            return "\(printable(name)) \(use)\(evicted)"
        }
    }

    /// Keys that look like a framework's sessions, and have no backup.
    struct Sessions: Decodable {
        let framework, prefix, command: String

        var json: JSONText {
            .object([
                ("framework", .string(framework)), ("prefix", .string(prefix)),
                ("command", .string(command)),
            ])
        }

        var lines: [(name: String, value: String)] {
            [
                (
                    "advice",
                    printable("Keys that look like \(framework)'s sessions have no backup.")
                ),
                ("", printable("$ \(command)")),
            ]
        }
    }

    /// The members that come from the answer to `status`, which asks all nodes.
    struct Findings: Decodable {
        let reserves: [Reserve]
        let unprotectedSessions: [Sessions]
    }

    let epoch: Int
    let prefixes: [String]
    let protectedShare: Double
    let isProtected, isCopied, isMember: Bool
    let warning: String?
    let owners: [Owner]
    let counts: [Count]
    /// The ``Findings``; nil if the node has refused `status`.
    let reserves: [Reserve]?
    let unprotectedSessions: [Sessions]?

    /// True if nothing is left to send to another machine, even if some items did not fit.
    var isDone: Bool { isCopied && sharingOwner == nil }
    var sharingOwner: Owner? { owners.first(where: \.sharesMachine) }

    static let needsNode = "backups need a second node that owns keys"

    /// Returns a share as a percentage, rounded down so that only all of it is 100 %.
    static func percent(_ share: Double) -> String { "\(Int(share * 100 + 1e-9)) %" }

    var heading: [(name: String, value: String)] {
        let advice = (unprotectedSessions ?? []).flatMap(\.lines)
        guard !prefixes.isEmpty else { return [("backed up", "nothing")] + advice }
        var lines = [
            ("backed up", printable(prefixes.joined(separator: " "))),
            ("protected", Self.percent(protectedShare)),
        ]
        let shown = counts.filter { $0.items > 0 || !$0.isDefault }
        lines += shown.map { ("items", $0.text) }
        lines += (reserves ?? []).map { ("reserve", $0.text) }
        lines += owners.compactMap(\.warning).map { ("warning", $0) }
        for (index, sentence) in (warning ?? "").split(separator: ". ").enumerated() {
            lines.append((index == 0 ? "warning" : "", printable(String(sentence)) + "."))
        }
        if owners.contains(where: { $0.backupNode == nil }) {
            lines.append(("note", Self.needsNode))
        }
        return lines + advice
    }

    var rows: Table? {
        guard !owners.isEmpty else { return nil }
        return Table(["OWNER", "BACKUP NODE", ">KEYS", ">PROTECTED"], of: owners) {
            [
                $0.name, $0.backupNode ?? "none", Self.percent($0.ownedShare + 0.005),
                Self.percent($0.protectedShare),
            ]
        }
    }
}

/// One run of `kiln backup` against a node.
public struct BackupSession {
    /// The default limit of a wait for the protection.
    public static let defaultWaitSeconds = 600
    private static let pollMicroseconds: UInt32 = 50_000
    /// The time for which the protection must last, which bridges the gaps between hand-offs.
    private static let steadyTime = Duration.milliseconds(1_500)
    /// The time that a node gets to apply a change that it has just reported.
    private static let applyingSeconds = 5

    private let server: ServerTarget
    /// The epoch of the change that the report must include.
    private var epoch = 0

    /// Creates a session with the node at `server`.
    public init(at server: ServerTarget) { self.server = server }

    /// Adds or removes percent-encoded prefixes, each with its `*`.
    public mutating func change(
        _ patterns: [String], removing: Bool, _ client: inout MemcachedClient
    ) throws(ConsoleError) {
        let reply = try client.ask(["backup", removing ? "remove" : "add"] + patterns)
        let change = try ChangeAnswer(json: reply, from: server)
        if let text = change.done, text.hasPrefix("nothing changed") {
            throw .refused(server: server.description, reply: text)
        }
        epoch = change.epoch
    }

    /// Describes the backups; with `waitingSeconds`, only once all items are sent and counted.
    ///
    /// A wait fails if some items have no backup, unless it `acceptsMissing` ones.
    public func report(
        waitingSeconds: Int?, acceptsMissing: Bool = false, _ client: inout MemcachedClient
    ) throws(ConsoleError) -> ClusterReport {
        let clock = ContinuousClock()
        let end = clock.now + .seconds(waitingSeconds ?? Self.applyingSeconds)
        var protectedSince: ContinuousClock.Instant?
        while true {
            let reply: [UInt8]
            do throws(ConsoleError) { reply = try client.ask(["backup"]) } catch {
                // A node that has just started has no table yet.
                guard case .refused(_, let text) = error, text.hasPrefix("SERVER_ERROR"),
                    waitingSeconds != nil, clock.now < end
                else { throw error }
                usleep(Self.pollMicroseconds)
                continue
            }
            let state = try BackupAnswer(json: reply, from: server)
            let isCurrent = state.epoch >= epoch
            protectedSince =
                isCurrent && state.isDone && state.isMember ? protectedSince ?? clock.now : nil
            let isSteady = protectedSince.map { clock.now - $0 >= Self.steadyTime } ?? false
            if waitingSeconds != nil, isSteady, !state.isProtected, !acceptsMissing {
                throw .noRoomForBackups(reason: Self.lack(state))
            }
            if waitingSeconds == nil ? isCurrent : isSteady {
                return try ClusterReport(
                    .backup, addingFindings(to: reply, &client), server: server)
            }
            // The table of a node that has just started may be from before the backups.
            if isCurrent && state.isMember && state.prefixes.isEmpty {
                throw .refused(server: server.description, reply: "no key is backed up")
            }
            guard clock.now < end || protectedSince != nil else {
                throw .unprotected(reason: Self.lack(state))
            }
            usleep(Self.pollMicroseconds)
        }
    }

    /// Adds the reserves and the advice to a reply, if the node's status has them.
    private func addingFindings(
        to reply: [UInt8], _ client: inout MemcachedClient
    ) throws(ConsoleError) -> [UInt8] {
        guard let status = try client.askIfPossible(["status"]) else { return reply }
        let findings = try BackupAnswer.Findings(json: status, from: server)
        var json = JSONText.written(reply)
        json.add("reserves", findings.reserves.map(\.json))
        json.add("unprotected_sessions", findings.unprotectedSessions.map(\.json))
        return Array(json.description.utf8)
    }

    /// Returns true if keys are backed up and all are protected.
    func isProtected() throws(ConsoleError) -> Bool {
        var client = try MemcachedClient(administering: server)
        // A standalone node refuses the verb.
        guard let reply = try client.askIfPossible(["backup"]) else { return false }
        let state = try BackupAnswer(json: reply, from: server)
        return state.isProtected || state.isDone
    }

    /// Waits until all backed-up items that fit are protected, for at most the default time.
    func awaitProtection() throws(ConsoleError) {
        var client = try MemcachedClient(administering: server)
        _ = try report(waitingSeconds: Self.defaultWaitSeconds, acceptsMissing: true, &client)
    }

    private static func lack(_ state: BackupAnswer) -> String {
        guard state.isMember else { return "this node has not joined the cluster yet" }
        if let warning = state.sharingOwner?.warning { return warning }
        if state.isProtected { return "backed-up keys are still moving or being counted" }
        if state.owners.contains(where: { $0.backupNode == nil }) { return BackupAnswer.needsNode }
        let share = "only \(BackupAnswer.percent(state.protectedShare)) of the keys are protected"
        return ([share] + state.owners.compactMap(\.warning).prefix(1)).joined(separator: ": ")
    }
}
