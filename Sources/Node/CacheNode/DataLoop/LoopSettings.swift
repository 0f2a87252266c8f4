// The client settings that the request path reads.
internal import NodeControl
internal import NodeTransport
internal import Primitives
internal import Routing

/// One event loop's copy of the ``ClientSettings`` in force, so that a request takes no lock.
struct LoopSettings {
    /// True if deleting a key that ends in `*` deletes all keys with that prefix.
    let deletesPrefixes: Bool
    /// True if such a delete must not be forwarded as that of one key.
    ///
    /// That includes a near node that has heard from no owner, and cannot tell what is meant.
    let interceptsWildcards: Bool

    /// Reads the settings, and gives the router those that it applies.
    init(_ shared: NodeShared, _ router: inout ClusterRouter) {
        let isKnown = shared.cluster?.guest == nil || shared.live.clients.knowsOwners
        let settings = shared.live.clients.current
        deletesPrefixes = settings.deletesPrefixes
        interceptsWildcards = settings.deletesPrefixes || !isKnown
        router.setFillRules(
            settings.fillRules.map { ($0.prefix, .milliseconds(Int64($0.waitMilliseconds))) })
    }
}
