// The reasons for which an event loop leaves the shortest path of a command.

/// The conditions under which a command needs extra checks before it runs.
///
/// The set is usually empty, so a hit pays one comparison for all of them. A member may outlast its
/// condition until the next ``ClusterRouter/reviewPrecautions()``.
@usableFromInline
struct Precautions: OptionSet, Sendable {
    @usableFromInline let rawValue: UInt8

    /// A command waits for copies to be invalidated, and later ones on its key must follow it.
    static var deferredCommands: Self { Self(rawValue: 1 << 0) }
    /// The node sends or keeps backups, or is giving them up.
    static var backups: Self { Self(rawValue: 1 << 1) }
    /// Replies wait for a backup node, which can happen before this loop's table has backups.
    static var awaitedChanges: Self { Self(rawValue: 1 << 2) }
    /// Another node has repeated a write, which must not run twice.
    static var repeatedWrite: Self { Self(rawValue: 1 << 3) }
    /// Every value goes to flash before a command uses it; only tests turn this on.
    static var forcedFlash: Self { Self(rawValue: 1 << 4) }
    /// Another node has repeated a read that waited for a fill, whose first miss no longer counts.
    static var repeatedRead: Self { Self(rawValue: 1 << 5) }

    @inlinable
    init(rawValue: UInt8) { self.rawValue = rawValue }

    /// True if no precaution is needed; unlike the protocol's version, this is never a call.
    @inlinable @inline(__always)
    var isEmpty: Bool { rawValue == 0 }
}

extension ClusterRouter {
    /// Recomputes ``precautions`` from the router's parts.
    mutating func reviewPrecautions() {
        precautions = []
        if hasDeferred { precautions.insert(.deferredCommands) }
        if hasBackups { precautions.insert(.backups) }
        if !backups.awaited.isEmpty { precautions.insert(.awaitedChanges) }
        if values.isForced { precautions.insert(.forcedFlash) }
    }
}
