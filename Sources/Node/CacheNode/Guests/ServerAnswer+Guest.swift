// A guest knows only its own links, so it passes the verbs about the cluster to a member.
internal import HotKeys
internal import NodeControl
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Synchronization

extension ServerAnswer {
    /// Answers a verb or passes it on; returns false if a guest treats it like any node.
    mutating func answerAsGuest(_ access: GuestAccess) -> Bool {
        guard let verb = NodeVerb(of: words) else { return false }
        let rights = Rights(rawValue: access.welcome.withLock { $0?.rights } ?? 0)
        var answer: ControlAnswer?
        switch verb.words {
        case ["flush"], ["usage"], ["settings"], ["restart"], ["restart", "status"],
            ["discard-absent"]:
            return false
        case ["status"]:
            let own = ClusterStatus(StatusFacts(shared, nil))
            if own.verdict.level != .ok || !rights.contains(.stats) {
                answer = .json(own.json.description)
            }
        case _ where verb.access == .anybody: break
        case _ where !client.pointee.mayAdminister: answer = .refused(verb.refusal)
        case _ where verb.words == ["leave"] || words == ["leave", "plan"]:
            answer = .refused("this near node is no member, so just stop it")
        // A member would trust the address of a guest on its own machine.
        case _ where !rights.contains(.admin):
            answer = .refused("the account of this near node lacks the right admin: ask a member")
        default: break
        }
        if let answer {
            text.append(text: answer.text)
        } else {
            rest = .question(.verb(words, mayChange: false))
        }
        return true
    }
}

extension GuestAccess {
    /// Returns the reason why a guest is not ready, or nil if it is.
    func reasonNotReady(hasLease: Bool) -> String? {
        let owners = unreachable().map(\.text).joined(separator: ", ")
        if !owners.isEmpty, !hasLease || !hasStarted.load(ordering: .acquiring) {
            return "this near node cannot reach \(owners)"
        }
        let cause = problem.withLock { $0 }
        return hasLease
            ? nil : "no node of the cluster serves" + (cause.isEmpty ? "" : ": \(cause)")
    }

    /// Returns a guest's finding on its own links.
    func check(reasonNotReady: String?, wantsCopies: Bool) -> StatusCheck {
        if let reasonNotReady {
            return StatusCheck(
                level: .critical, finding: "This near node is not ready.",
                advice: StatusFacts.sentence(reasonNotReady))
        }
        let lost = unreachable(for: .seconds(2))
        if lost.isEmpty, case let tunnels = tunnels, !tunnels.isEmpty {
            return .warning(
                "This near node reaches \(StatusFacts.list(tunnels)).",
                "It cannot connect directly, so those requests take longer. Check the firewalls"
                    + " and the names.")
        }
        guard lost.isEmpty else {
            return .warning(
                "This near node cannot reach \(StatusFacts.list(lost.map(\.owner.name))).",
                "It has tried \(lost.map(\.text).joined(separator: ", ")).")
        }
        if let fault = serverListFault.withLock({ $0 }) {
            return .warning("The setting \(fault.finding).", StatusFacts.sentence(fault.advice))
        }
        let rights = welcome.withLock { $0 }.map { Rights(rawValue: $0.rights) } ?? []
        guard !wantsCopies || rights.contains(.near) else {
            return .warning(
                "This near node keeps no copies.",
                "Its account lacks the right near. Add that, or set --hot-keys off here.")
        }
        let hidden =
            bound.load(ordering: .acquiring) == 0
            ? "" : "It hides the items from before its last crash, unless they have a backup. "
        return .ok(
            "This near node is serving.", hidden + "Ask a cache node for the status of the cluster."
        )
    }
}
