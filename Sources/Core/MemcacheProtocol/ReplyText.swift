// All fixed reply lines in one place; clients compare them byte for byte.

/// Reply lines in memcached 1.6's wording, including line endings.
public enum ReplyText {
    // Classic replies.
    /// A storage command succeeded.
    public static let stored: StaticString = "STORED\r\n"
    /// The condition of `add`, `replace`, `append` or `prepend` was not met.
    public static let notStored: StaticString = "NOT_STORED\r\n"
    /// `cas`: the item has changed since the client read it.
    public static let exists: StaticString = "EXISTS\r\n"
    /// The item does not exist.
    public static let notFound: StaticString = "NOT_FOUND\r\n"
    /// `delete` succeeded.
    public static let deleted: StaticString = "DELETED\r\n"
    /// `touch` succeeded.
    public static let touched: StaticString = "TOUCHED\r\n"
    /// The end of a list of values or statistics.
    public static let end: StaticString = "END\r\n"
    /// A server command succeeded.
    public static let ok: StaticString = "OK\r\n"
    /// `stats reset` succeeded.
    public static let reset: StaticString = "RESET\r\n"
    /// The end of every line and data block.
    public static let lineEnd: StaticString = "\r\n"

    // Meta return codes. They have no line ending because flags may follow.
    /// Success, no value follows.
    public static let metaHeader: StaticString = "HD"
    /// Success, a value follows; its length comes next.
    public static let metaValue: StaticString = "VA "
    /// `mg`: the item does not exist.
    public static let metaMiss: StaticString = "EN"
    /// `ms` did not store the item, because the condition of its mode (such as add) was not met.
    public static let metaNotStored: StaticString = "NS"
    /// The item's CAS unique differs from the one given.
    public static let metaExists: StaticString = "EX"
    /// The item does not exist; `mg` replies `EN` instead.
    public static let metaNotFound: StaticString = "NF"
    /// The start of a reply to `me`; the key comes next.
    public static let metaDebug: StaticString = "ME "

    // Errors that depend on the server's state; errors in the line itself are in ``ProtocolError``.
    /// The command is unknown, or has the wrong number of words.
    public static let error: StaticString = "ERROR\r\n"
    /// A number in the line is invalid.
    public static let badFormat: StaticString = "CLIENT_ERROR bad command line format\r\n"
    /// A `stats` command is missing arguments.
    public static let badLine: StaticString = "CLIENT_ERROR bad command line\r\n"
    /// `incr`, `decr` or `ma` on a non-numeric value.
    public static let nonNumeric: StaticString =
        "CLIENT_ERROR cannot increment or decrement non-numeric value\r\n"
    /// The value is larger than the item size limit.
    public static let tooLarge: StaticString = "SERVER_ERROR object too large for cache\r\n"
    /// There is not enough memory to store a new item.
    public static let outOfMemoryStoring: StaticString =
        "SERVER_ERROR out of memory storing object\r\n"
    /// There is not enough memory to modify an existing item.
    public static let outOfMemory: StaticString = "SERVER_ERROR out of memory\r\n"
    /// `flush_all` is switched off (`-F`).
    public static let flushNotAllowed: StaticString = "CLIENT_ERROR flush_all not allowed\r\n"
    /// `watch` is switched off (`-W`).
    public static let watchNotAllowed: StaticString = "CLIENT_ERROR watch commands not allowed\r\n"
    /// The maximum number of `watch` connections has been reached.
    public static let watcherTooMany: StaticString =
        "WATCHER_TOO_MANY log watcher limit reached\r\n"
    /// `shutdown` is switched off (no `-A`).
    public static let shutdownNotEnabled: StaticString = "SERVER_ERROR: shutdown not enabled\r\n"
    /// The reply to `shutdown` with an argument other than `graceful`.
    public static let invalidShutdownMode: StaticString = "CLIENT_ERROR invalid shutdown mode\r\n"
    /// `stats detail` with an argument other than `on`, `off` or `dump`.
    public static let statsDetailUsage: StaticString =
        "CLIENT_ERROR usage: stats detail on|off|dump\r\n"
    /// `stats cachedump` is switched off (`-X`).
    public static let dumpNotAllowed: StaticString =
        "CLIENT_ERROR stats cachedump not allowed\r\n"
    /// The reply to `stats cachedump` with a slab class above 63.
    public static let illegalSlab: StaticString = "CLIENT_ERROR Illegal slab id\r\n"
    /// `stats detail` is switched off (`-X`).
    public static let detailNotAllowed: StaticString =
        "CLIENT_ERROR stats detail not allowed\r\n"
    /// `lru_crawler metadump` is switched off (`-X`).
    public static let metadumpNotAllowed: StaticString = "ERROR metadump not allowed\r\n"
    /// The requested slab class does not exist.
    public static let badClass: StaticString = "BADCLASS invalid class id\r\n"
    /// The reply to `lru_crawler` while another crawl is running.
    public static let crawlerBusy: StaticString =
        "BUSY currently processing crawler request\r\n"
    /// The reply to `lru_crawler sleep` with more than a million microseconds.
    public static let crawlerSleepTooLong: StaticString =
        "CLIENT_ERROR sleep must be one second or less\r\n"
    /// The reply to `refresh_certs` when TLS is disabled.
    public static let tlsNotEnabled: StaticString = "Error TLS not enabled\r\n"
}
