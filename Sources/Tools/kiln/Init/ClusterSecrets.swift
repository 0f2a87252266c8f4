import CacheNode
import Glibc
import NodeTransport
import Platform
import TextFiles

/// The secrets in the administrator's folder, of which the machines' folders get copies.
struct ClusterSecrets {
    /// A step in the change of an account's password.
    enum PasswordStep {
        /// Adds a second password.
        case new(account: String)
        /// Ends the older of the two.
        case dropOld(account: String)

        var account: String {
            switch self {
            case .new(let account), .dropOld(let account): account
            }
        }
    }

    /// The size of a cluster key, and the random bytes in a password.
    private static let (keyBytes, passwordBytes) = (32, 16)
    /// The maximum size of a file with secrets, which is enough for thousands of accounts.
    private static let fileLimitBytes = 1 << 20

    let folder: String
    /// The files that are new or have changed, and are yet to be written.
    private(set) var unwritten: [NewFile] = []

    init(folder: String) { self.folder = folder }

    /// Returns the key and the certificate authority of a new cluster.
    static func first(for plan: ClusterPlan) throws(InitError) -> [NewFile] {
        let key = NewFile("cluster.key", lines: [randomText(bytes: keyBytes)])
        guard !plan.isTrusted else { return [key] }
        let authority = try CertificateAuthority()
        return [
            key, NewFile("ca.pem", try authority.certificateText()),
            NewFile("ca.key", try authority.keyText()),
        ]
    }

    /// Returns true if a secret exists.
    func has(_ name: String) -> Bool {
        unwritten.contains { $0.name == name } || Self.exists("\(folder)/\(name)")
    }

    /// Returns a copy of a secret.
    func file(_ name: String) throws(InitError) -> NewFile {
        if let file = unwritten.last(where: { $0.name == name }) { return file }
        return NewFile(name, try Self.text(at: "\(folder)/\(name)"))
    }

    /// Creates the certificates for the near nodes' metrics, unless they exist.
    mutating func provideMetricsCertificates() throws(InitError) {
        guard !has(ScrapeConfiguration.authority) else { return }
        unwritten += try ScrapeConfiguration.newCertificates()
    }

    // MARK: Passwords

    /// Gives each new account a password, takes the step, and returns the file for the nodes.
    mutating func provideAccounts(
        _ accounts: [PlannedAccount], known: AccountsFile, step: PasswordStep?
    ) throws(InitError) -> NewFile {
        var file = known
        for account in accounts {
            var hashes = known.hashes[account.name, default: []]
            if let step, step.account == account.name {
                try take(step, for: account, &hashes)
            } else if has(account.passwordFile) {
                try checkPassword(of: account, &hashes)
            } else if hashes.isEmpty {
                hashes = [newPassword(for: account)]
            }
            file.hashes[account.name] = hashes
        }
        return file.file(for: accounts)
    }

    private mutating func take(
        _ step: PasswordStep, for account: PlannedAccount, _ hashes: inout [PasswordHash]
    ) throws(InitError) {
        switch step {
        case .new:
            guard hashes.count < 2 else { throw .hasTwoPasswords(account: account.name) }
            hashes.append(newPassword(for: account))
        case .dropOld:
            guard hashes.count == 2 else { throw .hasOnePassword(account: account.name) }
            hashes.removeFirst()
        }
    }

    /// Checks a password's file against the newest hash; a new account takes that password.
    private func checkPassword(
        of account: PlannedAccount, _ hashes: inout [PasswordHash]
    ) throws(InitError) {
        let path = "\(folder)/\(account.passwordFile)"
        let line = try Self.lines(at: path).first { !trimmed($0[...]).isEmpty }
        guard let line else { throw .badFile(path: path, reason: "it has no password") }
        guard let hash = hashes.last else {
            guard trimmed(line[...]) == line else {
                throw .badFile(path: path, reason: "the password begins or ends with a space")
            }
            return hashes = [PasswordHash(of: Array(line.utf8))]
        }
        guard hash.matches(Array(line.utf8)) else {
            throw .badFile(
                path: path,
                reason: "it does not match the account's hash in \(folder)/users; put the current"
                    + " password there, and use --new-password to change it")
        }
    }

    private mutating func newPassword(for account: PlannedAccount) -> PasswordHash {
        let password = Self.randomText(bytes: Self.passwordBytes)
        unwritten.append(NewFile(account.passwordFile, lines: [password]))
        return PasswordHash(of: Array(password.utf8))
    }

    // MARK: Files and random texts

    /// Returns false only if a path is known not to exist; reading it reports other errors.
    static func exists(_ path: String) -> Bool {
        access(path, F_OK) == 0 || errno != ENOENT && errno != ENOTDIR
    }

    /// Returns the contents of a file that must not be empty, with Unix line endings.
    static func text(at path: String) throws(InitError) -> String {
        let lines = try lines(at: path)
        guard !lines.isEmpty else { throw .badFile(path: path, reason: "it is empty") }
        return lines.joined(separator: "\n") + "\n"
    }

    /// Returns the lines of a file.
    static func lines(at path: String) throws(InitError) -> [String] {
        do throws(TextProblem) {
            return try TextFile(path: path, limitBytes: fileLimitBytes).lines.map(\.text)
        } catch { throw .badFile(path: path, reason: error.description) }
    }

    /// Returns secure random bytes in hexadecimal, which needs no quoting in a URL or a shell.
    static func randomText(bytes count: Int) -> String {
        SecureRandom.bytes(count).hexadecimal.uppercased()
    }
}
