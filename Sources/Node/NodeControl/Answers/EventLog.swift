// Recent cluster events as seen by this node, for `kiln events`.
internal import Coherence
internal import NodeTransport
package import Primitives

/// An event's category, as spelled in the JSON and in `kiln events --kind`.
package enum EventKind: String {
    /// The cluster as a whole: it was founded or joined, or this node has caught up.
    case cluster
    /// Members and their weights.
    case member
    /// The leader and the voters.
    case leader
    /// This node gained or lost its serve lease.
    case serving
    /// Key moves between nodes, running or planned.
    case move
    case flush
    case hotKey = "hot-key"
    case lock
}

/// Recent events.
package struct EventLog {
    /// One event.
    package struct Entry {
        package var unixSeconds: Int64
        package var kind: EventKind
        package var text: String
        /// Machine-readable details, if the event is a hot-key decision.
        package var hotKey: JSONText?
        /// True if the previous process recorded the event, before a restart in place.
        var isInherited = false
    }

    /// The maximum number of events kept.
    package static let limit = 256

    private(set) var events: [Entry] = []

    /// Creates a log that begins with the last of these events.
    package init(_ events: [Entry] = []) { self.events = events.suffix(Self.limit) }

    package mutating func add(
        _ text: String, atUnixSeconds seconds: Int64, kind: EventKind, hotKey: JSONText? = nil
    ) {
        if events.count >= Self.limit { events.removeFirst() }
        events.append(Entry(unixSeconds: seconds, kind: kind, text: text, hotKey: hotKey))
    }

    /// Returns true if the previous process has passed on an event that the Raft log repeats.
    func hasInherited(_ text: String, atUnixSeconds seconds: Int64) -> Bool {
        events.contains { $0.isInherited && ($0.unixSeconds > seconds || $0.text == text) }
    }

    /// Merges the logs in time order; within one second, this log's events come first.
    func merged(with others: [EventLog]) -> [Entry] {
        let all = events + others.flatMap(\.events)
        return all.indices.sorted { left, right in
            let (one, two) = (all[left].unixSeconds, all[right].unixSeconds)
            return one != two ? one < two : left < right
        }.map { all[$0] }
    }
}

extension ControlThread {
    /// Records a hot-key decision made by any node.
    func note(_ decision: CoherenceMessage.Decision, by id: NodeID, isActedOn: Bool) {
        let (owner, key) = (name(of: id), node.shownName(decision.key))
        var entry = JSONText()
        entry.add("node", owner)
        entry.add("key", key)
        entry.add("action", decision.action)
        entry.add("copies", max(0, decision.copies - 1))
        entry.add("reason", decision.reason)
        hotKeyEvents.add(
            decision.text(owner: owner, key: key, isActedOn: isActedOn),
            atUnixSeconds: node.clock.reading.unixSeconds, kind: .hotKey, hotKey: entry)
    }
}

extension CoherenceMessage.Decision {
    /// Formats the decision as one line.
    ///
    /// - Parameters:
    /// - owner: The name of the node that made the decision.
    /// - key: The key's display name.
    /// - isActedOn: False if the node only observes and reports what it would do.
    /// - Returns: One sentence.
    package func text(owner: String, key: String, isActedOn: Bool) -> String {
        let others = max(0, copies - 1)
        let nodes = "\(others) other \(others == 1 ? "node" : "nodes")"
        let what =
            switch action {
            case "promote": "promote \(key), copies on \(nodes)"
            case "demote": "demote \(key), no copies"
            default: "\(action) \(key), no copies"
            }
        return "\(owner)\(isActedOn ? ":" : " would") \(what) (\(reason))"
    }
}
