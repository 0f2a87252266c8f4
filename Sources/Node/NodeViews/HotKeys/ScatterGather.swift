// Tracks the queries sent to other nodes: which nodes have replied, and how long to wait for the
// rest.
package import Coherence
internal import HotKeys
internal import Placement
package import Primitives

/// The queries in flight to other nodes, used only on the merging thread.
package struct ScatterGather {
    /// The timeout for replies; a healthy node replies within milliseconds.
    package static let timeoutNanoseconds: Int64 = 500_000_000

    private struct Gathering {
        let number: UInt64
        let request: HotKeyRequest
        /// The queried nodes and their replies, with this node first and the others in routing
        /// table order.
        var accounts: [(node: NodeID?, account: CoherenceMessage.Account?)]
        let deadline: Int64
    }

    private var inFlight: [Gathering] = []
    private var nextNumber: UInt64 = 1

    /// Returns a new query number.
    package mutating func takeNumber() -> UInt64 {
        defer { nextNumber += 1 }
        return nextNumber
    }

    /// Starts waiting for the replies to a query.
    package mutating func begin(
        _ request: HotKeyRequest, number: UInt64,
        _ accounts: [(node: NodeID?, account: CoherenceMessage.Account?)], at now: Instant
    ) {
        inFlight.append(
            Gathering(
                number: number, request: request, accounts: accounts,
                deadline: now.nanoseconds + Self.timeoutNanoseconds))
    }

    /// Records a reply, or drops it if its query has already finished.
    package mutating func recordReply(_ account: CoherenceMessage.Account, of node: NodeID) {
        guard let place = inFlight.firstIndex(where: { $0.number == account.number }),
            let asked = inFlight[place].accounts.firstIndex(where: { $0.node == node })
        else { return }
        inFlight[place].accounts[asked].account = account
    }

    /// Removes and returns the queries that have all their replies or have timed out.
    package mutating func takeFinished(at now: Instant) -> [(
        request: HotKeyRequest, accounts: [(node: NodeID?, account: CoherenceMessage.Account?)]
    )] {
        func isOver(_ gathering: Gathering) -> Bool {
            now.nanoseconds >= gathering.deadline
                || gathering.accounts.allSatisfy { $0.account != nil }
        }
        let finished = inFlight.filter(isOver)
        inFlight.removeAll(where: isOver)
        return finished.map { ($0.request, $0.accounts) }
    }

    /// The time at which the next query times out.
    package var deadline: Int64? { inFlight.map(\.deadline).min() }

    package init() {}
}
