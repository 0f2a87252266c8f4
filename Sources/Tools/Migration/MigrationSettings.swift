public import ToolClient
import Console
public import MigrationRules

/// The settings of `kiln migrate`.
public struct MigrationSettings: Sendable {
    /// The extent of a run.
    public enum Mode: Sendable {
        /// Copies, then keeps both sides consistent until it is stopped.
        case follow
        /// Copies and verifies, and only reads from memcached.
        case once
        /// Lists the pool and changes nothing.
        case dryRun
    }

    /// The memcached servers, with their credentials.
    public var pool: [ServerTarget]
    /// Any Kiln node, with its credentials.
    public var kiln: ServerTarget
    /// The extent of the run.
    public var mode = Mode.follow
    /// The side that clients are leaving.
    public var source = Side.memcached
    /// The maximum number of items to copy or compare per second.
    public var itemsPerSecond = 50_000
    /// The maximum bytes of items to copy or compare per second.
    public var bytesPerSecond = 50 << 20
    /// The time without commands after which the source's clients count as gone.
    public var quietSeconds = 10.0
    /// The minimum rest between two passes.
    public var intervalSeconds = 5.0
    /// True to start although the target holds items that no earlier run accounts for.
    public var deletesExisting = false
    /// True to print JSON instead of text.
    public var printsJSON = false

    /// The maximum number of memcached servers.
    public static let serverLimit = Ledger.serverLimit

    /// Creates the default settings for a move from `pool` to `kiln`.
    public init(pool: [ServerTarget], kiln: ServerTarget) {
        self.pool = pool
        self.kiln = kiln
    }

    /// Makes Kiln the side that clients are leaving.
    public mutating func reverse() { source = source.other }
}

extension Side {
    /// The side's name in messages.
    var name: String { self == .kiln ? "Kiln" : "memcached" }
}
