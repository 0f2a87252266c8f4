// The client settings that a node's threads share.
package import Primitives
internal import Synchronization

/// A node's own ``ClientSettings`` and, on a near node, those of the owners.
package final class SharedClientSettings: Sendable {
    private struct State {
        var own: ClientSettings
        /// Each owner's last settings, which still apply while that owner restarts.
        var owners: [NodeID: ClientSettings] = [:]
        var current: ClientSettings
    }

    private let state: Mutex<State>

    /// Starts with a node's own settings.
    package init(_ own: ClientSettings = ClientSettings()) {
        state = Mutex(State(own: own, current: own))
    }

    /// The settings in force.
    package var current: ClientSettings { state.withLock { $0.current } }
    /// The settings that this node was given.
    package var own: ClientSettings { state.withLock { $0.own } }
    /// True once an owner has sent its settings.
    package var knowsOwners: Bool { state.withLock { !$0.owners.isEmpty } }

    /// Replaces this node's own settings; returns true if that changes the settings in force.
    package func reload(_ own: ClientSettings) -> Bool { change { $0.own = own } }

    /// Records an owner's settings; returns true if they are the first, or change those in force.
    package func adopt(_ settings: ClientSettings, of owner: NodeID) -> Bool {
        let isFirst = !knowsOwners
        return change { $0.owners[owner] = settings } || isFirst
    }

    /// Forgets the owners that have left, unless none would remain; returns true for a change.
    package func keepOwners(where isMember: (NodeID) -> Bool) -> Bool {
        let gone = state.withLock { Array($0.owners.keys) }.filter { !isMember($0) }
        guard !gone.isEmpty else { return false }
        return change { state in
            let rest = state.owners.filter { !gone.contains($0.key) }
            if !rest.isEmpty { state.owners = rest }
        }
    }

    private func change(_ edit: (inout State) -> Void) -> Bool {
        state.withLock { state in
            let before = state.current
            edit(&state)
            state.current = state.own.inheriting(from: Array(state.owners.values))
            return state.current != before
        }
    }
}
