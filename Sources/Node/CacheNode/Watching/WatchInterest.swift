// The arguments of `watch`.
internal import DataPlane

/// The kinds of lines that a watcher asked for.
struct WatchInterest: OptionSet, Sendable {
    let rawValue: UInt16

    static let evictions = WatchInterest(rawValue: 1)
    static let fetchers = WatchInterest(rawValue: 2)
    static let mutations = WatchInterest(rawValue: 4)
    static let deletions = WatchInterest(rawValue: 8)
    static let connevents = WatchInterest(rawValue: 16)
    /// memcached event kinds that Kiln accepts but never emits.
    static let silent = WatchInterest(rawValue: 32)

    /// Parses an event kind; fails if memcached has no such kind.
    init?(word: String) {
        switch word {
        case "evictions": self = .evictions
        case "fetchers": self = .fetchers
        case "mutations": self = .mutations
        case "deletions": self = .deletions
        case "connevents": self = .connevents
        case "rawcmds", "sysevents", "proxyreqs", "proxyevents", "proxyuser": self = .silent
        default: return nil
        }
    }

    init(rawValue: UInt16) {
        self.rawValue = rawValue
    }

    init(_ mask: WatchMask) {
        self = []
        if mask.contains(.evictions) { insert(.evictions) }
        if mask.contains(.fetchers) { insert(.fetchers) }
        if mask.contains(.mutations) { insert(.mutations) }
        if mask.contains(.deletions) { insert(.deletions) }
    }

    /// The events that shards must record for this subscription.
    var shardMask: WatchMask {
        var mask: WatchMask = []
        if contains(.evictions) { mask.insert(.evictions) }
        if contains(.fetchers) { mask.insert(.fetchers) }
        if contains(.mutations) { mask.insert(.mutations) }
        if contains(.deletions) { mask.insert(.deletions) }
        return mask
    }
}
