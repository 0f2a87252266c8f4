// Every guest has a link to every owner, so each owner can list them without asking another node.
package import Coherence
internal import NodeTransport
package import Primitives
internal import Routing

/// The guests whose lease links this node serves, and those that it has lost or refuses.
package final class GuestBook: Sendable {
    /// The most machines on record as vanished, and as refused; further ones are not recorded.
    static let absentLimit = 4_096
    /// The time for which a guest that has vanished is remembered.
    static let vanishedTime = Interval.seconds(600)
    /// The time for which refusals must go on; a guest needs less to read a new password.
    static let refusalTime = Interval.seconds(2)
    /// The time for which a refusal is remembered, which outlasts a guest's longest backoff.
    static let refusalMemory = Interval.seconds(15)

    /// One guest.
    package struct Entry: Sendable {
        package let id: NodeID
        package let machine: GuestMachine
        let account: String?
        /// The guest's latest report.
        package fileprivate(set) var load = CoherenceMessage.Load().ofGuest
        /// True while it gets no copies from this node.
        package fileprivate(set) var isBanned = false
        /// The number of its lease links, of which all but one are about to close.
        fileprivate var links = 0

        package init(_ id: NodeID, _ machine: GuestMachine, account: String?) {
            (self.id, self.machine, self.account) = (id, machine, account)
        }
    }

    private struct State {
        var entries: [NodeID: Entry] = [:]
        var vanished: [GuestMachine: (id: NodeID, time: Instant)] = [:]
        var refused: [GuestMachine: (id: NodeID, first: Instant, last: Instant)] = [:]
    }

    /// The connections that this node passes on for its guests.
    package let tunnels = Tunnels()
    private let state = Mutex(State())

    package var isEmpty: Bool { state.withLock { $0.entries.isEmpty } }

    /// All connected guests, by name.
    package var all: [Entry] {
        state.withLock { Array($0.entries.values) }
            .sorted { ($0.machine.name, $0.id) < ($1.machine.name, $1.id) }
    }

    package func name(of id: NodeID) -> String? { state.withLock { $0.entries[id]?.machine.name } }

    package func addLink(of guest: Entry) {
        state.withLock { state in
            state.entries[guest.id, default: guest].links += 1
            state.vanished[guest.machine] = nil
            state.refused[guest.machine] = nil
        }
    }

    package func removeLink(of id: NodeID, at now: Instant) {
        state.withLock { state in
            state.entries[id]?.links -= 1
            guard let entry = state.entries[id], entry.links == 0 else { return }
            state.entries[id] = nil
            // After a restart, the new process may connect before the old one's link times out.
            guard entry.load.health?.isStopping != true,
                state.vanished.count < Self.absentLimit,
                !state.entries.values.contains(where: { $0.machine == entry.machine })
            else { return }
            state.vanished[entry.machine] = (id, now)
        }
    }

    package func record(_ load: CoherenceMessage.Load, of id: NodeID) {
        state.withLock { state in
            state.entries[id]?.load = load
            // Reports use another link, so the last one may follow the end of the lease link.
            guard load.health?.isStopping == true, state.entries[id] == nil else { return }
            state.vanished = state.vanished.filter { $0.value.id != id }
        }
    }

    /// Records that a guest has not been let in, for lack of a valid login.
    package func recordRefusal(of id: NodeID, _ machine: GuestMachine, at now: Instant) {
        state.withLock { state in
            let first = state.refused[machine]?.first
            guard first != nil || state.refused.count < Self.absentLimit else { return }
            state.refused[machine] = (id, first ?? now, now)
        }
    }

    /// Forgets old absences and records the current bans; returns the machines that are newly
    /// banned.
    package func review(banned: Set<NodeID>, at now: Instant) -> [GuestMachine] {
        state.withLock { state in
            state.vanished = state.vanished.filter { now - $0.value.time < Self.vanishedTime }
            state.refused = state.refused.filter { now - $0.value.last < Self.refusalMemory }
            let changed = state.entries.values.filter { $0.isBanned != banned.contains($0.id) }
            for entry in changed { state.entries[entry.id]?.isBanned.toggle() }
            return changed.filter { !$0.isBanned }.map(\.machine)
        }
    }

    /// The notes on the guests that this node refuses, has banned or has lost.
    package var notes: [GuestNote] {
        state.withLock { state in
            let refused = state.refused.filter { $1.last - $1.first >= Self.refusalTime }
                .map { GuestNote(.refused, id: $1.id, machine: $0) }
            let banned = state.entries.values.filter(\.isBanned)
                .map { GuestNote(.banned, id: $0.id, machine: $0.machine) }
            let vanished = state.vanished.map { GuestNote(.vanished, id: $1.id, machine: $0) }
            return refused + banned + vanished
        }
    }

    /// The list for `kiln members`.
    var json: [JSONText] {
        all.map { guest in
            var json = JSONText()
            json.add("name", guest.machine.name)
            json.add("address", guest.machine.address)
            json.add("account", optional: guest.account)
            return json
        }
    }
}
