// The file of accounts: memcached's `-Y` file, and hashes and rights beside it.
internal import COpenSSL
internal import HotKeys
internal import TextFiles

/// Everybody who may log in, as of one reading of the file.
struct AccountList: Sendable {
    /// More users than a cache has; checking a name walks over all of them.
    static let userLimit = 1_024

    let accounts: [Account]
    /// Keyed hashes of the names, in the same order: comparing them tells nothing of a name.
    private let names: [[UInt8]]
    /// True if a password of the list takes long to check.
    let hasHashes: Bool
    /// The key under which plain passwords are kept, as long as the node runs.
    let key: [UInt8]

    /// Reads the file, `user:password` a line as memcached has it, or what `kiln auth hash`
    /// prints; one bad line makes all of them void.
    ///
    /// - Parameters:
    ///   - file: The file's text.
    ///   - key: Under which plain passwords are kept: that of the list before this one, if there
    ///     was one, so that equal passwords are known.
    /// - Throws: `TextProblem`, the first there is.
    init(_ file: TextFile, key: [UInt8]) throws(TextProblem) {
        var accounts: [Account] = []
        var hasHashes = false
        var userCount = 0
        for line in file.lines {
            if line.trimmed.isEmpty || line.trimmed.first == UInt8(ascii: "#") { continue }
            // Before the line is compared with all others.
            userCount += 1
            guard userCount <= Self.userLimit else {
                throw line.problem("it names more than \(Self.userLimit) users")
            }
            let found = try Self.accounts(line, key)
            let isHashed = found.contains { $0.secret.isHash }
            hasHashes = hasHashes || isHashed
            // Several plain passwords are memcached's way to change one; beside a hash, which has
            // rights of its own, they would be a way around them.
            guard
                !accounts.contains(where: {
                    $0.name == found[0].name && (isHashed || $0.secret.isHash)
                })
            else { throw line.problem("this user has a line already") }
            accounts += found
        }
        guard !accounts.isEmpty else { throw TextProblem(reason: "it names nobody") }
        self.key = key
        self.accounts = accounts
        names = accounts.map { Self.code($0.name, key) }
        self.hasHashes = hasHashes
    }

    /// The user of a line: once for each form of a plain password that may be meant.
    private static func accounts(
        _ line: TextFile.Line, _ key: [UInt8]
    ) throws(TextProblem) -> [Account] {
        guard line.doubt != nil else { return try accounts(line, Array(try line.text().utf8), key) }
        // Clients may send the bytes as they stand, or in UTF-8.
        return try accounts(line, Array(line.bytes), key)
            + accounts(line, Array(line.fromLatin1.utf8), key)
    }

    private static func accounts(
        _ line: TextFile.Line, _ text: [UInt8], _ key: [UInt8]
    ) throws(TextProblem) -> [Account] {
        let text = text.drop { $0 == UInt8(ascii: " ") || $0 == 0x09 }
        guard let colon = text.firstIndex(of: UInt8(ascii: ":")), colon > text.startIndex,
            colon + 1 < text.endIndex
        else { throw line.problem("a line is user:password") }
        let name = Array(text[..<colon])
        guard !name.contains(where: { $0 <= UInt8(ascii: " ") }) else {
            throw line.problem("a user's name has no spaces")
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

    /// The names and plain passwords that a line may mean: quotation marks may stand around each of
    /// them, or around the line.
    private static func readings(
        _ name: [UInt8], _ password: ArraySlice<UInt8>
    ) -> [(name: [UInt8], password: [UInt8])] {
        let mark = UInt8(ascii: "\"")
        let written = passwords(password).map { (name, $0) }
        guard name.first == mark, name.count > 1 else { return written }
        let isAroundName = name.last == mark
        let bareName = Array(name.dropFirst().dropLast(isAroundName ? 1 : 0))
        let end = !isAroundName && password.last == mark ? 1 : 0
        return written + passwords(password.dropLast(end)).map { (bareName, $0) }
    }

    /// A plain password as it stands and, where it has some, without the blanks or quotation marks
    /// around it: whether they belong to it, the file cannot tell.
    private static func passwords(_ text: ArraySlice<UInt8>) -> [[UInt8]] {
        let bare = TextFile.bare(text)
        return bare.isEmpty || bare == text ? [Array(text)] : [Array(text), Array(bare)]
    }

    /// A user with a hash, and what may follow it.
    private static func hashed(
        _ name: [UInt8], _ text: String, _ line: TextFile.Line
    ) throws(TextProblem) -> Account {
        let words = text.split(whereSeparator: \.isWhitespace).map(String.init)
        guard let hash = words.first.flatMap({ PasswordHash($0) }) else {
            throw line.problem("no hash as `kiln auth hash` prints it")
        }
        var rights: Rights?
        var prefix: [UInt8] = []
        for word in words.dropFirst() {
            if word.hasPrefix("prefix="), let bytes = percentDecoded(String(word.dropFirst(7))) {
                prefix = bytes
            } else if let given = Rights(words: word), rights == nil {
                rights = given
            } else {
                throw line.problem(
                    "\(word) is neither prefix=TEXT nor rights: "
                        + Rights.allWords.joined(separator: ","))
            }
        }
        return Account(name: name, secret: .scrypt(hash), rights: rights, prefix: prefix)
    }

    /// A keyed hash of a plain password: all are equally long, so comparing tells nothing of them.
    private static func code(_ password: [UInt8], _ key: [UInt8]) -> [UInt8] {
        var code = [UInt8](repeating: 0, count: 32)
        precondition(kiln_hmac(key, 32, password, UInt(password.count), &code) == 1)
        return code
    }

    // MARK: Checking

    /// Returns the user with this name and plain password; looks at every user, whoever matches.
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

    /// Returns the user with this name and hashed password: one hash's time, whoever there is.
    func slowMatch(_ name: [UInt8], _ password: [UInt8]) -> Account? {
        let nameCode = Self.code(name, key)
        var found: Account?
        var hash = PasswordHash.ofNobody
        for (account, own) in zip(accounts, names) {
            guard case .scrypt(let right) = account.secret else { continue }
            if kiln_same_bytes(own, nameCode, 32) == 1 {
                found = account
                hash = right
            }
        }
        return hash.matches(password) ? found : nil
    }

    /// The present form of a user who logged in by an earlier list; nil where that password is none
    /// any more.
    func successor(of account: Account) -> Account? {
        accounts.first { $0.name == account.name && $0.secret == account.secret }
    }
}
