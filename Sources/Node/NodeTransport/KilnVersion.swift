// The version strings of this build.

/// Kiln's own version and the memcached version that it reports to clients.
public enum KilnVersion {
    /// Kiln's version, used for `kiln_version` in `stats` and for the package.
    public static let current = "0.6.0-dev"
    /// The reply to `version`: the memcached release whose protocol Kiln implements.
    ///
    /// It contains only digits and dots, because clients compare it numerically to detect features.
    public static let memcached: StaticString = "1.6.45"
}
