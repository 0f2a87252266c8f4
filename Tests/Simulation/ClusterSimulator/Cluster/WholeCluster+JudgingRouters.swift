// Checks the routers' invariants between steps.

import Routing

extension WholeCluster {
    /// The number of turns between checks; checks are slow, and a broken invariant stays broken.
    private static let checkedTurns = 8

    /// Checks the invariants of a loop's router if a check is due.
    func checkIfDue(_ loop: ClusterLoop) throws(Finding) {
        loop.turns += 1
        if loop.turns.isMultiple(of: Self.checkedTurns) { try check(loop) }
    }

    /// Checks the invariants of a loop's router.
    func check(_ loop: ClusterLoop) throws(Finding) {
        do throws(BrokenInvariant) { try loop.router.checkInvariants() } catch {
            throw Finding(
                "a router's rules hold", "m\(loop.address.machine).\(loop.number): \(error)")
        }
    }
}
