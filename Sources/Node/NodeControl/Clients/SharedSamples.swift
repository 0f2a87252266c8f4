// Carries the event loops' samples of client keys to the control thread, and the quota back.
package import ClientLearning
internal import ControlPlane
internal import NodeTransport
package import Placement
package import Primitives
internal import Synchronization

/// The keys that a node's event loops have sampled since the control thread last took them.
package final class SharedSamples: Sendable {
    private struct State {
        var keys: [PackedKeys] = []
        /// The latest rates of each loop.
        var rates: [(keys: Int, forwarded: Int)]
        /// The keys per second that the node should sample.
        var quota = 0

        var total: (keys: Int, forwarded: Int) {
            rates.reduce((0, 0)) { ($0.0 + $1.keys, $0.1 + $1.forwarded) }
        }
    }

    private let state: Mutex<State>
    /// The sessions without a backup that the loops have seen.
    let sessions: Mutex<SessionWatch>

    init(loops: Int, backsUpSessions: Bool) {
        state = Mutex(State(rates: Array(repeating: (0, 0), count: loops)))
        sessions = Mutex(SessionWatch(isOn: backsUpSessions))
    }

    /// The number of keys per second that each busy loop should sample.
    package var quotaPerLoop: Int {
        state.withLock { state in
            let busy = max(1, state.rates.count { $0.keys > 0 })
            return (state.quota + busy - 1) / busy
        }
    }

    /// Adds a loop's keys, with the number of keys per second that its clients ask for and that it
    /// forwards.
    package func put(_ keys: PackedKeys, rate: Int, forwardedRate: Int, loop: Int) {
        state.withLock { state in
            let waiting = state.keys.reduce(0) { $0 + $1.count }
            if keys.count > 0, waiting < ClientSample.keyLimit { state.keys.append(keys) }
            state.rates[loop] = (rate, forwardedRate)
        }
    }

    /// The keys per second that the node's clients ask for, and those that it forwards.
    var rates: (keys: Int, forwarded: Int) { state.withLock { $0.total } }

    /// Returns the node's sample, and sets the quota for the next.
    func take(nextQuota: Int) -> ClientSample {
        let (keys, rate, forwardedRate) = state.withLock { state in
            defer { (state.keys, state.quota) = ([], nextQuota) }
            return (state.keys, state.total.keys, state.total.forwarded)
        }
        return ClientSample(
            keys: keys.flatMap(\.unpacked), connections: keys.flatMap(\.connections), keyRate: rate,
            forwardedRate: forwardedRate)
    }

    /// Turns the automatic backup of sessions on or off.
    package func backUpSessions(_ isOn: Bool) { sessions.withLock { $0.isOn = isOn } }

    /// Records that a session without a backup was stored; `hash` is that of its key.
    package func record(
        _ match: SessionKeys.Match, _ hash: KeyHash, _ way: SessionWay, at now: Instant
    ) {
        sessions.withLock { $0.record(match, hash, way, at: now) }
    }
}
