import CacheNode
import NodeTransport
import TextFiles

/// The secrets from which the machines' folders are made.
struct ClusterSecrets {
    /// The accounts and the certificate authority, which a trusted network does without.
    struct Access {
        let users: String
        let authority: CertificateAuthority
    }

    /// The accounts of a new cluster, with their rights.
    private static let accounts = [("admin", "all"), ("app", "read,write,delete,flush,stats,near")]
    /// The size of a cluster key, and the random bytes in a password.
    private static let (keyBytes, passwordBytes) = (32, 16)
    /// The maximum size of a file with secrets, which is enough for thousands of accounts.
    private static let fileLimitBytes = 1 << 20

    let clusterKey: String
    private(set) var access: Access?
    /// The password file of each account; empty unless the secrets are new.
    private(set) var passwords: [NewFile] = []

    /// Creates the secrets of a new cluster.
    init(for plan: ClusterPlan) throws(InitError) {
        clusterKey = Self.randomText(bytes: Self.keyBytes) + "\n"
        guard !plan.isTrusted else { return }
        var users = ""
        for (name, rights) in Self.accounts {
            let password = Self.randomText(bytes: Self.passwordBytes)
            users += "\(name):\(PasswordHash(of: Array(password.utf8)).text) \(rights)\n"
            passwords.append(NewFile("\(name).password", lines: [password]))
        }
        access = Access(users: users, authority: try CertificateAuthority())
    }

    /// Reads the secrets of an existing cluster.
    init(for plan: ClusterPlan, from folder: String) throws(InitError) {
        clusterKey = try Self.text(at: "\(folder)/cluster.key")
        guard !plan.isTrusted else { return }
        access = Access(
            users: try Self.text(at: "\(folder)/users"),
            authority: try CertificateAuthority(folder: folder))
    }

    /// Returns the files that are the same on all nodes.
    func nodeFiles() throws(InitError) -> [NewFile] {
        let key = NewFile("cluster.key", clusterKey)
        guard let access else { return [key] }
        let certificate = NewFile("ca.pem", try access.authority.certificateText())
        return [key, NewFile("users", access.users), certificate]
    }

    /// Returns the files with which an application logs in: ca.pem and app.password, or none.
    func clientFiles() throws(InitError) -> [NewFile] {
        try allFiles().filter { ["ca.pem", "app.password"].contains($0.name) }
    }

    /// Returns all secrets, for the administrator.
    func allFiles() throws(InitError) -> [NewFile] {
        let files = try nodeFiles() + passwords
        guard let access else { return files }
        return files + [NewFile("ca.key", try access.authority.keyText())]
    }

    /// Returns the contents of a file that must not be empty.
    static func text(at path: String) throws(InitError) -> String {
        let file: TextFile
        do throws(TextProblem) { file = try TextFile(path: path, limitBytes: fileLimitBytes) } catch
        {
            throw .badFile(path: path, reason: error.description)
        }
        guard let text = String(validating: file.bytes, as: UTF8.self), !text.isEmpty else {
            throw .badFile(path: path, reason: "it is empty or not UTF-8")
        }
        return text
    }

    /// Returns secure random bytes in hexadecimal, which needs no quoting in a URL or a shell.
    static func randomText(bytes count: Int) -> String { hexadecimal(SecureRandom.bytes(count)) }

    /// Returns two hexadecimal digits for each byte.
    static func hexadecimal(_ bytes: [UInt8]) -> String {
        bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16, uppercase: true) }.joined()
    }
}
