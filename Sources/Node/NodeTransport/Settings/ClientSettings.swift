// A setting that changes what a client sees must apply wherever the client connects. So each owner
// sends these settings to its near nodes, which combine them with their own.
internal import Primitives

/// The settings that change how a node answers its own clients.
package struct ClientSettings: Equatable, Sendable {
    /// True if flushes are refused (`--disable-flush-all`).
    package var refusesFlushes = false
    /// True if keys may not be listed (`--disable-dumping`).
    package var refusesDumps = false
    /// True if `watch` is refused (`--disable-watching`).
    package var refusesWatching = false
    /// True if reports hide key names (`--redact-keys`).
    package var redactsKeys = false
    /// True if deleting a key that ends in `*` deletes the prefix (`--wildcard-delete`).
    package var deletesPrefixes = false
    /// The size of the largest value in bytes (`--max-item-size`); nil leaves it to the owners.
    package var itemSizeLimit: Int?
    /// The seconds after which an idle client is closed (`--idle-timeout`); 0 means never.
    package var idleTimeoutSeconds: Int?
    /// The rules for reads that wait for another client's value (`--fill-wait`).
    package var fillRules: [FillRule] = []

    /// Creates the settings of a node that was given none.
    package init() {}

    /// Returns these settings, completed by those of the owners.
    ///
    /// Owners differ while a change is rolled out. A flag then applies if any node has it, and a
    /// number is the owners' highest. A number or a rule of this node takes precedence.
    package func inheriting(from owners: [Self]) -> Self {
        var all = self
        for owner in owners {
            all.refusesFlushes = all.refusesFlushes || owner.refusesFlushes
            all.refusesDumps = all.refusesDumps || owner.refusesDumps
            all.refusesWatching = all.refusesWatching || owner.refusesWatching
            all.redactsKeys = all.redactsKeys || owner.redactsKeys
            all.deletesPrefixes = all.deletesPrefixes || owner.deletesPrefixes
        }
        all.itemSizeLimit = itemSizeLimit ?? owners.compactMap(\.itemSizeLimit).max()
        all.idleTimeoutSeconds = idleTimeoutSeconds ?? owners.compactMap(\.idleTimeoutSeconds).max()
        for rule in owners.flatMap(\.fillRules).sorted(by: FillRule.isLonger)
        where !all.fillRules.contains(where: { $0.prefix == rule.prefix }) {
            all.fillRules.append(rule)
        }
        return all
    }

    /// Encodes or decodes the fields of GuestWelcome in proto/guest.proto that hold the settings.
    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.bool(5, &refusesFlushes)
        try fields.bool(6, &redactsKeys)
        try fields.count(10, &itemSizeLimit)
        try fields.bool(11, &refusesDumps)
        try fields.bool(12, &refusesWatching)
        try fields.bool(13, &deletesPrefixes)
        try fields.count(14, &idleTimeoutSeconds)
        try fields.parts(15, &fillRules, limit: FillRule.limit)
    }
}
