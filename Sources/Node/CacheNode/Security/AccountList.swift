// The accounts file: memcached's `-Y` format, extended with password hashes and rights.
internal import COpenSSL
internal import HotKeys
internal import Routing
internal import TextFiles

/// The accounts from one version of the accounts file.
struct AccountList: Sendable {
    /// The maximum number of users, limited because every login scans the whole list.
    static let userLimit = 1_024

    let accounts: [Account]
    /// Keyed hashes of the user names, in the order of ``accounts``, for constant-time comparison.
    private let names: [[UInt8]]
    /// True if any account has an scrypt hash, which is slow to check.
    let hasHashes: Bool
    /// The number of hashes that a refused login takes: two if any user has two passwords.
    private let hashesPerRefusal: Int
    /// The HMAC key for plain passwords, which stays the same while the node runs.
    let key: [UInt8]

    /// Parses a file whose lines are `user:password`, as in memcached, or the output of `kiln auth
    /// hash`.
    ///
    /// - Parameters:
    ///   - file: The file's text.
    ///   - key: The HMAC key for plain passwords. Pass the previous list's key, if any, so that
    ///     unchanged passwords compare equal.
    /// - Throws: The first `TextProblem`; one bad line invalidates the whole file.
    init(_ file: TextFile, key: [UInt8]) throws(TextProblem) {
        var accounts: [Account] = []
        var hasHashes = false
        var userCount = 0
        for line in file.lines {
            if line.trimmed.isEmpty || line.trimmed.first == UInt8(ascii: "#") { continue }
            // Check the limit before comparing this line with all earlier ones.
            userCount += 1
            guard userCount <= Self.userLimit else {
                throw line.problem("it lists more than \(Self.userLimit) users")
            }
            let found = try Self.accounts(line, key)
            let isHashed = found.contains { $0.secret.isHash }
            hasHashes = hasHashes || isHashed
            // As in memcached, a user may have any number of plain passwords.
            if let earlier = accounts.firstIndex(where: {
                $0.name == found[0].name && (isHashed || $0.secret.isHash)
            }) {
                accounts[earlier] = try Self.older(accounts[earlier], than: found[0], line)
            }
            accounts += found
        }
        guard !accounts.isEmpty else { throw TextProblem(reason: "it lists no users") }
        self.key = key
        let taken = Set(accounts.filter { $0.rights.contains(.write) }.map(\.prefix))
            .subtracting([[]]).sorted { $0.lexicographicallyPrecedes($1) }
        self.accounts = accounts.map { $0.copy(taken: taken, hasOldPassword: $0.hasOldPassword) }
        names = accounts.map { Self.code($0.name, key) }
        self.hasHashes = hasHashes
        hashesPerRefusal = accounts.contains(where: \.hasOldPassword) ? 2 : 1
    }

    /// Returns a user's first account, marked as the old one, if the second may follow it.
    ///
    /// Their restrictions must be equal, or one line could bypass those of the other.
    private static func older(
        _ first: Account, than second: Account, _ line: TextFile.Line
    ) throws(TextProblem) -> Account {
        guard first.secret.isHash, second.secret.isHash, first.secret != second.secret,
            !first.hasOldPassword, first.isLimited == second.isLimited,
            first.rights == second.rights, first.keys == second.keys,
            first.namesKeys == second.namesKeys
        else {
            throw line.problem(
                "this user is already listed; a user can have two hashed passwords, with the same"
                    + " rights and prefix")
        }
        return first.copy(hasOldPassword: true)
    }

    /// Parses a line of the accounts file, returning one account per possible reading of its
    /// password.
    private static func accounts(
        _ line: TextFile.Line, _ key: [UInt8]
    ) throws(TextProblem) -> [Account] {
        let text = line.bytes[line.trimmed.startIndex...]
        guard let colon = text.firstIndex(of: UInt8(ascii: ":")), colon > text.startIndex,
            colon + 1 < text.endIndex
        else { throw line.problem("expected user:password") }
        let name = Array(text[..<colon])
        guard !name.contains(where: { $0 <= UInt8(ascii: " ") }) else {
            throw line.problem("a user name must not contain spaces")
        }
        let rest = text[(colon + 1)...]
        let words = String(decoding: TextFile.trimmed(rest), as: UTF8.self)
        guard PasswordHash.isClaimed(by: words) else {
            return readings(name, rest).map { name, password in
                Account(name: name, secret: .plain(code: code(password, key)), rights: nil)
            }
        }
        return [try hashed(name, words, line)]
    }

    /// Returns the possible names and passwords of a line, given that quotes may surround either
    /// field or the whole line.
    private static func readings(
        _ name: [UInt8], _ password: ArraySlice<UInt8>
    ) -> [(name: [UInt8], password: [UInt8])] {
        let mark = UInt8(ascii: "\"")
        let written = passwords(password).map { (name, $0) }
        guard name.first == mark, name.count > 1 else { return written }
        let isAroundName = name.last == mark
        let bareName = Array(name.dropFirst().dropLast(isAroundName ? 1 : 0))
        let end = !isAroundName && password.last == mark ? 1 : 0
        // Removing the quotes must not create an account without a name or a password.
        guard !bareName.isEmpty, password.count > end else { return written }
        return written + passwords(password.dropLast(end)).map { (bareName, $0) }
    }

    /// Returns a plain password both as written and without surrounding blanks or quotes, since the
    /// format is ambiguous.
    private static func passwords(_ text: ArraySlice<UInt8>) -> [[UInt8]] {
        let bare = TextFile.bare(text)
        return bare.isEmpty || bare == text ? [Array(text)] : [Array(text), Array(bare)]
    }

    /// Parses an account with a password hash, optional rights and an optional prefix.
    private static func hashed(
        _ name: [UInt8], _ text: String, _ line: TextFile.Line
    ) throws(TextProblem) -> Account {
        let words = text.split(whereSeparator: \.isWhitespace).map(String.init)
        guard let hash = words.first.flatMap({ PasswordHash($0) }) else {
            throw line.problem("invalid password hash; generate one with `kiln auth hash`")
        }
        var rights: Rights?
        var keys: KeyScope?
        for word in words.dropFirst() {
            if word.hasPrefix("prefix="), let bytes = percentDecoded(String(word.dropFirst(7))) {
                keys = KeyScope(prefix: bytes)
            } else if let given = Rights(words: word), rights == nil {
                rights = given
            } else {
                throw line.problem(
                    "\(word) is neither prefix=TEXT nor a list of these rights: "
                        + Rights.allWords.joined(separator: ","))
            }
        }
        return Account(name: name, secret: .scrypt(hash), rights: rights, keys: keys)
    }

    /// Returns a fixed-length keyed hash of a password, for constant-time comparison.
    private static func code(_ password: [UInt8], _ key: [UInt8]) -> [UInt8] {
        var code = [UInt8](repeating: 0, count: 32)
        precondition(kiln_hmac(key, 32, password, UInt(password.count), &code) == 1)
        return code
    }

    // MARK: Checking

    /// Returns the user with this name and plain password, scanning all users in constant time.
    func quickMatch(_ name: [UInt8], _ password: [UInt8]) -> Account? {
        let code = Self.code(password, key)
        let nameCode = Self.code(name, key)
        var found: Account?
        for (account, own) in zip(accounts, names) {
            guard case .plain(let right) = account.secret else { continue }
            let isName = kiln_same_bytes(own, nameCode, 32)
            let isPassword = kiln_same_bytes(right, code, 32)
            if isName & isPassword == 1 { found = account }
        }
        return found
    }

    /// Returns the user with this name and hashed password; all refusals take the same time.
    func slowMatch(_ name: [UInt8], _ password: [UInt8]) -> Account? {
        let nameCode = Self.code(name, key)
        var candidates: [(account: Account?, hash: PasswordHash)] = Array(
            repeating: (nil, .dummy), count: hashesPerRefusal)
        for (account, own) in zip(accounts, names) {
            guard case .scrypt(let hash) = account.secret else { continue }
            if kiln_same_bytes(own, nameCode, 32) == 1 {
                candidates[account.hasOldPassword ? 1 : 0] = (account, hash)
            }
        }
        return candidates.first { $0.hash.matches(password) }?.account
    }

    /// Returns the reloaded account with the same name and password as `account`, or nil if none
    /// exists.
    func successor(of account: Account) -> Account? {
        accounts.first { $0.name == account.name && $0.secret == account.secret }
    }
}
