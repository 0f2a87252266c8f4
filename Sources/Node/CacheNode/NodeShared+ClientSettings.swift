// Applies changes of the client settings: a reload, or what the owners tell a near node.
internal import Logging
internal import NodeTransport
internal import Placement
internal import Primitives

extension NodeShared {
    /// The size of the largest value that the node now accepts from a client, in bytes.
    var itemSizeLimit: Int {
        min(live.clients.current.itemSizeLimit ?? .max, configuration.highestItemSizeLimit)
    }

    /// Applies the client settings of a reloaded configuration, except those that need a restart.
    func reloadClientSettings(_ reloaded: NodeConfiguration) {
        let started = configuration.clientSettings
        var own = reloaded.clientSettings
        (own.redactsKeys, own.itemSizeLimit) = (started.redactsKeys, started.itemSizeLimit)
        if live.clients.reload(own) { announceClientSettings() }
    }

    /// Takes the settings that an owner has sent to this near node.
    func inherit(_ settings: ClientSettings, from owner: NodeID) {
        let before = live.clients.current.itemSizeLimit
        guard live.clients.adopt(settings, of: owner) else { return }
        announceClientSettings()
        guard let wanted = live.clients.current.itemSizeLimit, wanted != before,
            wanted > itemSizeLimit
        else { return }
        logger.warning(
            """
            the cluster takes values of \(wanted) bytes, but this near node only \(itemSizeLimit), \
            which is half of its memory limit: raise -m
            """)
    }

    /// Drops the settings of the owners that are no longer members.
    func forgetSettings(ofNodesOutside topology: Topology) {
        let hasChanged = live.clients.keepOwners { topology.memberIndex(of: $0) != nil }
        if hasChanged { announceClientSettings() }
    }

    private func announceClientSettings() {
        for inbox in inboxes { inbox.post(.reloadSettings) }
    }
}

extension NodeConfiguration {
    /// The settings that this node applies to its clients, and passes on to its near nodes.
    var clientSettings: ClientSettings {
        var settings = ClientSettings()
        settings.refusesFlushes = !enabled.flushAll
        settings.refusesDumps = !enabled.dumps
        settings.refusesWatching = !enabled.watch
        settings.redactsKeys = redactsKeys
        settings.deletesPrefixes = deletesPrefixes
        settings.itemSizeLimit = followsItemSizeLimit ? nil : itemSizeLimitBytes
        settings.idleTimeoutSeconds = idleTimeoutSeconds
        settings.fillRules = fillRules
        return settings
    }
}
