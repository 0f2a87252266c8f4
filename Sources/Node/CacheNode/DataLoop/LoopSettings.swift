// The client settings that the request path reads.
internal import NodeControl
internal import NodeTransport

/// One event loop's copy of the ``ClientSettings`` in force, so that a request takes no lock.
struct LoopSettings {
    /// True if deleting a key that ends in `*` deletes all keys with that prefix.
    let deletesPrefixes: Bool
    /// True if such a delete must not be forwarded as that of one key.
    ///
    /// That includes a near node that has heard from no owner, and cannot tell what is meant.
    let interceptsWildcards: Bool
    let fillRules: [FillRule]
    /// True if a plain `get` that misses may wait for another client to store the key.
    let hasFillRules: Bool

    init(_ shared: NodeShared) {
        let isKnown = shared.cluster?.guest == nil || shared.live.clients.knowsOwners
        let settings = shared.live.clients.current
        deletesPrefixes = settings.deletesPrefixes
        interceptsWildcards = settings.deletesPrefixes || !isKnown
        fillRules = settings.fillRules
        hasFillRules = !settings.fillRules.isEmpty
    }
}
