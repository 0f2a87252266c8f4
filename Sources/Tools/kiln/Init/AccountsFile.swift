import CacheNode

/// The accounts with the hashes of their passwords, as in admin/users and on every node.
struct AccountsFile {
    static let fileName = "users"

    /// The accounts in the order of the file.
    private(set) var accounts: [PlannedAccount] = []
    /// Each account's one or two hashes, the newer one last.
    ///
    /// They are kept, because a node disconnects the clients of a hash that is gone.
    var hashes: [String: [PasswordHash]] = [:]

    init() {}

    /// Reads a file that has only hashed passwords.
    init(path: String) throws(InitError) {
        for (index, line) in try ClusterSecrets.lines(at: path).enumerated() {
            let text = trimmed(line[...])
            if text.isEmpty || text.first == "#" { continue }
            do throws(InvalidValue) { try add(text) } catch {
                throw .badFile(path: "\(path):\(index + 1)", reason: error.reason)
            }
        }
    }

    private mutating func add(_ line: Substring) throws(InvalidValue) {
        let name = line.prefix { $0 != ":" }
        let words = line.dropFirst(name.count + 1).split(whereSeparator: \.isWhitespace)
        guard let hash = words.first.flatMap({ PasswordHash(String($0)) }) else {
            throw InvalidValue("replace this line with the output of `kiln auth hash`")
        }
        let account = try PlannedAccount(([name] + words.dropFirst()).joined(separator: " "))
        if hashes[account.name] == nil { accounts.append(account) }
        hashes[account.name, default: []].append(hash)
        guard accounts.contains(account), hashes[account.name, default: []].count <= 2 else {
            throw InvalidValue("an account has at most two lines, with the same rights and prefix")
        }
    }

    /// Returns the file for these accounts.
    func file(for accounts: [PlannedAccount]) -> NewFile {
        let lines = accounts.flatMap { account in
            hashes[account.name, default: []].map {
                (["\(account.name):\($0.text)"] + account.restrictions).joined(separator: " ")
            }
        }
        return NewFile(Self.fileName, lines: lines)
    }
}
