// Accounts, with the commands and keys that each may use.
internal import Routing

/// The groups of commands that a user can be allowed to run.
public struct Rights: OptionSet, Hashable, Sendable {
    /// The bit mask, with one bit per right.
    public let rawValue: UInt8

    /// Creates a set of rights from a bit mask.
    public init(rawValue: UInt8) { self.rawValue = rawValue }

    /// The right to read items: `get`, `gets`, `mg` and `me`.
    public static let read = Rights(rawValue: 1)
    /// Storing or changing items: `set` and its variants, `incr`, `touch`, `ms`, `ma` and locks.
    public static let write = Rights(rawValue: 2)
    /// The right to delete items: `delete` and `md`.
    public static let delete = Rights(rawValue: 4)
    /// `flush_all` and prefix flushes, limited to the user's prefix if the user has one.
    public static let flush = Rights(rawValue: 8)
    /// `stats`, `kiln` queries, `watch`, dumps and the admin pages; key names need `read` too.
    public static let stats = Rights(rawValue: 16)
    /// Commands that change a node or its cluster.
    public static let admin = Rights(rawValue: 32)
    /// The right to see statistics about the user's own keys only.
    ///
    /// It is granted implicitly and cannot be named in the accounts file.
    static let ownStats = Rights(rawValue: 64)
    /// The right of a near node to keep copies, for which other clients' writes then wait.
    public static let near = Rights(rawValue: 128)
    /// The rights that concern items rather than nodes.
    static let onItems: Rights = [.read, .write, .delete, .flush]

    /// The default rights, for a user whose line in the accounts file lists none.
    static let usual: Rights = [.read, .write, .delete, .flush, .stats, .ownStats, .near]

    private static let names: [(String, Rights)] = [
        ("read", .read), ("write", .write), ("delete", .delete), ("flush", .flush),
        ("stats", .stats), ("near", .near), ("admin", .admin), ("all", [.usual, .admin]),
    ]

    /// Parses a list such as `read,write`; fails if a name is unknown.
    public init?(words: String) {
        var rights: Rights = []
        for word in words.split(separator: ",", omittingEmptySubsequences: false) {
            guard let right = Self.names.first(where: { $0.0 == word }) else { return nil }
            rights.formUnion(right.1)
        }
        self = rights
    }

    /// The names that ``init(words:)`` accepts.
    public static let allWords = names.map(\.0)
}

/// A user from the accounts file.
final class Account: Sendable {
    /// The stored form of a user's password.
    enum Secret: Equatable, Sendable {
        /// A plain password from the file, stored as a keyed hash.
        case plain(code: [UInt8])
        /// A hash produced by `kiln auth hash`.
        case scrypt(PasswordHash)

        var isHash: Bool { if case .scrypt = self { true } else { false } }
    }

    let name: [UInt8]
    let secret: Secret
    let rights: Rights
    /// The keys that the user may use.
    let keys: KeyScope
    /// False if the user's line has no `prefix=`, so that other users' prefixes limit the keys.
    let namesKeys: Bool
    /// True if the user's line has a list of rights or a prefix.
    let isLimited: Bool
    /// True if a later line of the file gives the user a second hashed password.
    let hasOldPassword: Bool

    init(
        name: [UInt8], secret: Secret, rights: Rights?, keys: KeyScope? = nil,
        taken: [[UInt8]] = [],
        hasOldPassword: Bool = false
    ) {
        self.name = name
        self.secret = secret
        self.hasOldPassword = hasOldPassword
        let (hasList, prefix) = (rights != nil, keys?.prefix ?? [])
        // By default, a user with a prefix cannot see statistics about other users' keys.
        var rights =
            rights ?? (prefix.isEmpty ? .usual : [.onItems, .ownStats, .near])
        if rights.contains(.stats) { rights.insert(.ownStats) }
        self.rights = rights
        self.keys = keys ?? KeyScope(excluded: rights.contains(.admin) ? [] : taken)
        namesKeys = keys != nil
        isLimited = hasList || !prefix.isEmpty
    }

    /// Returns a copy of the account, which keeps out of the `taken` prefixes if it has none.
    func copy(taken: [[UInt8]] = [], hasOldPassword: Bool) -> Account {
        Account(
            name: name, secret: secret, rights: isLimited ? rights : nil,
            keys: namesKeys ? keys : nil, taken: taken, hasOldPassword: hasOldPassword)
    }

    /// The prefix that all of the user's keys must have.
    var prefix: [UInt8] { keys.prefix }

    /// True if the user may read every key, and so may see all their names.
    var readsAll: Bool { rights.contains(.read) && keys.isAll }
}
