// The rules of routers, between two steps.

import Routing

extension WholeCluster {
    /// A router is looked at after so many turns: what is broken stays so, and each look takes
    /// time.
    private static let checkedTurns = 8

    /// Looks at the rules of a loop's router, if that is due.
    func checkIfDue(_ loop: ClusterLoop) throws(Finding) {
        loop.turns += 1
        if loop.turns.isMultiple(of: Self.checkedTurns) { try check(loop) }
    }

    /// Looks whether the rules of a loop's router hold.
    func check(_ loop: ClusterLoop) throws(Finding) {
        do throws(BrokenInvariant) { try loop.router.checkInvariants() } catch {
            throw Finding(
                "a router's rules hold", "m\(loop.address.machine).\(loop.number): \(error)")
        }
    }
}
