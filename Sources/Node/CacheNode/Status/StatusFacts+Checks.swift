// The checks of hot keys, capacity, versions and security, and the wording that all checks share.
internal import Coherence
internal import NodeControl
internal import NodeTransport

extension StatusFacts {
    /// The requests per second below which no key overloads a node.
    private static let leastHeat = 1_000.0

    /// The seconds before its expiry in which a certificate gets a warning: time to renew it.
    private static let renewalSeconds = 14 * 86_400

    /// Says whether a hot key overloads a node.
    var heat: StatusCheck {
        guard let hotKeys else { return .ok("Hot keys are not detected (--hot-keys off).") }
        let entries = nodes.map { ($0.name, Double($0.load?.clientKeys ?? 0)) }
        if let key = hotKeys.first, key.operations >= Self.leastHeat, entries.count > 1,
            let (name, most) = entries.max(by: { $0.1 < $1.1 }),
            case let total = entries.reduce(0, { $0 + $1.1 }),
            case let others = (total - most) / Double(entries.count - 1),
            most > 2 * others, most - others > key.operations / 2, key.operations > most / 2
        {
            return .warning(
                "One hot key gives \(name) \(Self.percent(most / total)) of the traffic.",
                "Copies cannot help while clients send \(key.name) to one node. Run near nodes,"
                    + " or read it through a balanced address.",
                run: "why --encoded \(Self.quoted(key.name))")
        }
        let uncopied = hotKeys.filter(\.lacksCopies)
        if let key = uncopied.first {
            let count = uncopied.count == 1 ? "1 hot key has" : "\(uncopied.count) hot keys have"
            return .warning(
                "\(count) no copies.", "The owner serves all reads.",
                run: "why --encoded \(Self.quoted(key.name))")
        }
        guard hotKeys.count > 1 else {
            return .ok(hotKeys.isEmpty ? "No key is hot." : "1 key is hot.")
        }
        return .ok("\(hotKeys.count) keys are hot.")
    }

    /// Says whether memory and connections suffice.
    var capacity: [StatusCheck] {
        let checks =
            warn(
                of: .connectionLimit, "The connection limit is nearly reached on",
                "Further clients and near nodes are refused. Raise -c, or use fewer connections.")
            + warn(
                of: .evictsBackups, "Backed-up items were evicted on",
                "That happened within five minutes. If they exceed their reserve, raise"
                    + " backup-reserve or -m, add a node, or back up fewer keys.", run: "backup")
            + warn(
                of: .evictsYoungItems, "Items in use are being evicted on",
                "They were used within five minutes. \(cureForEvictions)", run: "usage")
            + warn(
                of: .fullMemory, "Memory is full on",
                "With -M, new items are refused. Raise -m, or delete items.", run: "usage")
            + flashProblems
        guard checks.isEmpty else { return checks }
        let used = nodes.compactMap(\.load).map {
            Double($0.liveBytes) / Double(max(1, $0.limitBytes))
        }
        let flash = nodes.compactMap(\.flashShare).max().map {
            "\(Self.percent($0)) of the fullest flash file has been written."
        }
        let memory = Self.percent(used.max() ?? 0)
        return [.ok("Items take \(memory) of the fullest node's memory.", flash ?? "")]
    }

    private var cureForEvictions: String {
        // The log reuses its oldest part shortly before it reaches the end of the file.
        let hasFullFlash = nodes.contains {
            $0.concerns.contains(.evictsYoungItems) && $0.flashShare ?? 0 > 0.9
        }
        return hasFullFlash
            ? "The flash file is full. Give --flash a larger file, or add a node."
            : "Raise -m, or add a node."
    }

    /// One warning for each cause.
    private var flashProblems: [StatusCheck] {
        let concerned = nodes.filter {
            $0.concerns.contains(.badFlash) && !$0.health.flashProblem.isEmpty
        }
        return Set(concerned.map(\.health.flashProblem)).sorted().map { problem in
            let names = Self.names(concerned.filter { $0.health.flashProblem == problem })
            return .warning(
                "The flash file of \(names) \(problem).", "See docs/operating/flash.md#failures.")
        }
    }

    /// Says whether all nodes run one release.
    var versions: StatusCheck {
        guard let outdated = cluster?.problems.outdated, !outdated.isEmpty else {
            return .ok("Every node runs Kiln \(KilnVersion.current).")
        }
        return .warning(
            "An older release runs on \(outdated.joined(separator: ", ")).",
            "New features wait for them. Install the release there, and restart them in place."
                + " That closes TLS connections, which can cost a node its items.",
            run: "restart --all")
    }

    /// Says whether strangers can read or change items.
    var security: [StatusCheck] {
        let advice = "docs/operating/securing.md has the steps for a running cluster."
        let checks =
            warn(
                of: .noLogin, "Clients need no login on",
                "Anyone can read and change items. \(advice)")
            + warn(
                of: .plainPasswords, "Passwords are sent unencrypted to",
                "See --tls-cert. \(advice)")
            + warn(of: .plainLinks, "Links between nodes may be unencrypted on", advice)
        let all = (expiringCertificate.map { [$0] } ?? []) + checks
        let expiry = (nodes + fleet.guests).compactMap(\.health.certificateExpiry).min()
        let note = expiry.map { "The first certificate \(timeLeft(until: $0))." }
        return all.isEmpty ? [.ok(access, note ?? "")] : all
    }

    /// The way in which clients are kept out, if no node is open to strangers.
    private var access: String {
        guard !nodes.contains(where: { $0.concerns.contains(.trustedNetwork) }) else {
            return "Anyone on the private network can connect without a login (--insecure)."
        }
        let reporting = nodes.filter { $0.load != nil }
        let remote = reporting.filter { $0.concerns.contains(.remoteClients) }
        let concerns = (remote.isEmpty ? reporting : remote).reduce(NodeConcerns()) {
            $0.union($1.concerns)
        }
        let hasPasswords = !concerns.contains(.noPasswords)
        let encryption = concerns.contains(.plainClients) ? "no TLS" : "TLS"
        guard remote.isEmpty else {
            let proof = hasPasswords ? "a password" : "a certificate"
            return "Clients on other machines need \(proof) and \(encryption)."
        }
        let login = hasPasswords ? "a password" : "no password"
        return "Clients must be on the nodes' machines, and need \(login) and \(encryption)."
    }

    private var expiringCertificate: StatusCheck? {
        let holders = nodes + fleet.guests
        guard let first = holders.compactMap(\.health.certificateExpiry).min(),
            first - unixSeconds < Self.renewalSeconds
        else { return nil }
        let names = Self.names(holders.filter { $0.health.certificateExpiry == first })
        return .warning(
            "A certificate of \(names) \(timeLeft(until: first)).",
            "New TLS connections fail with an expired certificate. Replace its file and send the"
                + " node SIGHUP, which keeps the open connections.")
    }

    private func timeLeft(until expiry: Int) -> String {
        guard expiry > unixSeconds else { return "has expired" }
        let hours = (expiry - unixSeconds) / 3_600
        guard hours > 0 else { return "expires within an hour" }
        return "expires in " + (hours < 48 ? Self.count(hours, "hour") : "\(hours / 24) days")
    }

    /// Returns a warning that names the nodes with a concern, if there are any.
    func warn(
        of concern: NodeConcerns, among chosen: [Node]? = nil, _ finding: String, _ advice: String,
        run command: String? = nil
    ) -> [StatusCheck] {
        let concerned = (chosen ?? nodes).filter { $0.concerns.contains(concern) }
        return concerned.isEmpty
            ? [] : [.warning("\(finding) \(Self.names(concerned)).", advice, run: command)]
    }

    static func names(_ nodes: [Node]) -> String { list(nodes.map(\.name)) }

    /// Returns the first five of the sorted items, and the number of the others.
    static func list(_ items: [String], separator: String = ", ") -> String {
        items.sorted().prefix(5).joined(separator: separator)
            + (items.count > 5 ? " and \(items.count - 5) more" : "")
    }

    static func count(_ number: Int, _ noun: String) -> String {
        "\(number) \(noun)\(number == 1 ? "" : "s")"
    }

    static func sentence(_ text: String) -> String {
        text.prefix(1).uppercased() + text.dropFirst() + "."
    }

    static func percent(_ share: Double) -> String { "\(Int((share * 100).rounded())) %" }

    /// Returns a word as a shell must be given it.
    static func quoted(_ word: String) -> String {
        let isPlain = word.allSatisfy {
            $0.isASCII && ($0.isLetter || $0.isNumber || "%:._-/".contains($0))
        }
        return isPlain
            ? word
            : "'"
                + word.split(separator: "'", omittingEmptySubsequences: false).joined(
                    separator: "'\\''") + "'"
    }
}
