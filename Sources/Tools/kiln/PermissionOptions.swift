import ArgumentParser
import CacheNode

/// The options that enable or disable client commands.
struct PermissionOptions: ParsableArguments {
    @Flag(
        name: [.customShort("A"), .customLong("enable-shutdown")],
        help: "Let clients stop the node with `shutdown`.")
    var enableShutdown = false

    @Flag(
        name: [.customShort("F"), .customLong("disable-flush-all")],
        help: "Refuse `flush_all`.")
    var disableFlushAll = false

    @Flag(
        help: """
            Treat a final * in a delete command as a wildcard. For example, `delete user:42:*` \
            deletes all keys that start with `user:42:`.
            """)
    var wildcardDelete = false

    @Flag(
        name: [.customShort("X"), .customLong("disable-dumping")],
        help: "Refuse `stats cachedump`, `stats detail` and `lru_crawler metadump`.")
    var disableDumping = false

    @Flag(
        name: [.customShort("W"), .customLong("disable-watching")],
        help: "Refuse `watch`.")
    var disableWatching = false

    func apply(to node: inout NodeConfiguration) {
        node.allowsShutdown = enableShutdown
        node.enabled.flushAll = !disableFlushAll
        node.deletesPrefixes = wildcardDelete
        node.enabled.dumps = !disableDumping
        node.enabled.watch = !disableWatching
    }
}
