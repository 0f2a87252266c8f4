// Replies that tell an operator what a command changed.
internal import ControlPlane
internal import NodeTransport
internal import Placement
internal import Primitives

extension ControlThread {
    /// Replies with the change and its epoch; `reason` is set if nothing changed.
    func changed(
        _ epoch: UInt64, _ request: ControlRequest, unlessAs reason: Outcome.Reason? = nil
    ) {
        // The operator's next command may be `kiln status`.
        publishMetrics()
        var json = JSONText()
        json.add("schema_version", JSONText.schemaVersion)
        json.add("epoch", Int(clamping: epoch))
        if case .verb(let words, _) = request.question {
            let change = ChangeText(words) { node.shownName(NodeVerb.key($0) ?? []) }
            let text =
                switch reason {
                case nil: change?.done
                case .impossible where words.first == "backup": "nothing changed: the list is full"
                case .impossible: "nothing changed: at least one member must own keys"
                default: change?.wasSo
                }
            json.add("done", optional: text)
            if words == ["follow", "on"], instance.topology?.ring.afterOutage == .keep {
                json.add("warning", OutageProtection.keepWarning)
            }
        }
        answer(request, json)
    }
}

/// A description of the change that a verb made.
struct ChangeText: Equatable {
    /// The change as a sentence.
    let done: String
    /// The sentence used if nothing needed to change.
    let wasSo: String

    private init(_ done: String, orElse wasSo: String) {
        (self.done, self.wasSo) = (done, wasSo)
    }

    /// Describes a verb with its arguments; nil for a read-only verb.
    ///
    /// - Parameters:
    /// - words: The verb and its arguments, as received.
    /// - key: Returns the display name of a percent-encoded key.
    init?(_ words: [String], key: (String) -> String) {
        let last = words.last ?? ""
        switch (words.first ?? "", words.dropFirst().first ?? "") {
        case ("forget", let name):
            // A member is forgotten even if it was not in the routing table.
            let text = "\(name) is forgotten: it is no longer a member or a voter"
            self.init(text, orElse: text)
        case ("weight", let name):
            self.init(
                last == "own"
                    ? "\(name) is back to its configured weight"
                    : "\(name) has weight \(last) from now on; `kiln rebalance` shows what moves",
                orElse: last == "own"
                    ? "\(name) already has its configured weight"
                    : "\(name) already has weight \(last)")
        case ("drain", let name) where last == "cancel":
            self.init(
                "the drain of \(name) is cancelled: it gets its share of the keys back",
                orElse: "\(name) was not being drained")
        case ("drain", let name):
            self.init(
                "\(name) is being drained; `kiln rebalance` shows the progress",
                orElse: "\(name) is being drained already")
        case ("rebalance", "pause"):
            self.init(
                "rebalancing is paused; running hand-offs will finish",
                orElse: "rebalancing is already paused")
        case ("rebalance", "resume"):
            self.init("rebalancing has resumed", orElse: "rebalancing was not paused")
        case ("failover", let setting):
            let text = "the failover is now set to \(setting); `kiln failover` shows if it applies"
            self.init(text, orElse: text)
        case ("after-outage", let setting):
            let text = "after-outage is now \(setting) on all nodes"
            self.init(text, orElse: text)
        case ("backup", let action):
            let list = words.dropFirst(2).joined(separator: " ")
            self.init(
                action == "add" ? "now backed up: \(list)" : "no longer backed up: \(list)",
                orElse: "the list of backed-up keys is unchanged")
        case ("follow", let mode):
            let text = "the follow mode is now \(mode); `kiln clients` shows the effect"
            self.init(text, orElse: text)
        case ("hotkeys", "pin"):
            let name = key(words.count > 2 ? words[2] : "")
            let copies = last.drop { $0 != "=" }.dropFirst()
            self.init(
                "\(name) is pinned with copies=\(copies), regardless of its traffic",
                orElse: "\(name) is already pinned with that many copies")
        case ("hotkeys", "unpin"):
            self.init(
                "\(key(last)) is no longer pinned: its copies depend on its traffic",
                orElse: "\(key(last)) was not pinned")
        case ("ring", "split"):
            self.init(
                "the ring is now split at the key \(key(last))",
                orElse: "the ring is already split at the key \(key(last))")
        case ("locks", "break"):
            let text = "the lock \(key(last)) was taken from its holder"
            self.init(text, orElse: text)
        default: return nil
        }
    }
}
