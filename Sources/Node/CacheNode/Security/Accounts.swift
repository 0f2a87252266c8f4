// Authenticates users against the accounts file.
internal import COpenSSL
internal import Handover
internal import NodeTransport
internal import Synchronization
internal import TextFiles

/// The current accounts and a cache of checked logins.
final class Accounts: Sendable {
    /// The result of the fast login check.
    enum Verdict {
        case admitted(Account)
        case refused
        /// The password must be hashed, which is too slow for an event loop.
        case slow
    }

    private static let fileLimitBytes = 256 << 10
    /// The maximum number of cached logins of each outcome; beyond it, they are hashed again.
    private static let rememberedLimit = 4_096

    private struct State {
        var list: AccountList
        /// A cache of logins that passed the scrypt check, keyed by an HMAC of name and password.
        var remembered: [[UInt8]: Account] = [:]
        /// The logins that have failed that check against this list, with the same keys.
        var refused: Set<[UInt8]> = []
        /// The number of reloads.
        var version = 0
    }

    private let path: String
    private let state: Mutex<State>
    /// The HMAC key for the login cache.
    private let key = SecureRandom.bytes(32)
    /// Increases with every reload, which prompts the loops to recheck their clients.
    let generation = Atomic<Int>(0)

    /// Reads the accounts file; the node must not start if this fails.
    ///
    /// `passwordKey` is the ``passwordKey`` of the previous process, if that has passed on logins.
    init(file path: String, passwordKey: [UInt8]? = nil) throws(NodeError) {
        self.path = path
        state = Mutex(State(list: try Self.read(path, key: passwordKey ?? SecureRandom.bytes(32))))
    }

    /// The HMAC key for plain passwords.
    var passwordKey: [UInt8] { state.withLock { $0.list.key } }

    /// Returns the account of a login at the previous process, unless its password has changed.
    func account(of login: HandedConnection.Login) -> Account? {
        state.withLock { $0.list }.accounts.first { $0.name == login.name && $0.login == login }
    }

    private static func read(_ path: String, key: [UInt8]) throws(NodeError) -> AccountList {
        do throws(TextProblem) {
            let file = try TextFile(path: path, limitBytes: fileLimitBytes, isSecret: true)
            return try AccountList(file, key: key)
        } catch { throw .badAuthFile(path: path, line: error.line, reason: error.reason) }
    }

    /// Reloads the file, keeping the current accounts if it is invalid.
    func reload() throws(NodeError) {
        let list = try Self.read(path, key: passwordKey)
        state.withLock { state in
            // Keep the cached logins whose passwords have not changed.
            state.remembered = state.remembered.compactMapValues { list.successor(of: $0) }
            state.list = list
            state.refused = []
            state.version += 1
        }
        generation.wrappingAdd(1, ordering: .releasing)
    }

    /// Returns true if an account has this name.
    func hasUser(_ name: [UInt8]) -> Bool {
        state.withLock { $0.list }.accounts.contains { $0.name == name }
    }

    /// Runs the fast login check, which takes microseconds whatever the result.
    func checkQuickly(_ name: [UInt8], _ password: [UInt8]) -> Verdict {
        let code = code(name, password)
        let (list, known, isRefused) = state.withLock {
            ($0.list, $0.remembered[code], $0.refused.contains(code))
        }
        if let known { return .admitted(known) }
        if let account = list.quickMatch(name, password) { return .admitted(account) }
        return list.hasHashes && !isRefused ? .slow : .refused
    }

    /// Runs the slow login check, which hashes the password once or twice, in 50 ms each.
    func check(_ name: [UInt8], _ password: [UInt8]) -> Account? {
        let (list, version) = state.withLock { ($0.list, $0.version) }
        let account = list.slowMatch(name, password)
        let code = code(name, password)
        state.withLock { state in
            // Do not cache the result if the accounts were reloaded in the meantime.
            guard state.version == version else { return }
            guard let account else {
                if state.refused.count >= Self.rememberedLimit { state.refused = [] }
                state.refused.insert(code)
                return
            }
            if state.remembered.count >= Self.rememberedLimit { state.remembered = [:] }
            state.remembered[code] = account
        }
        return account
    }

    /// The distinct key prefixes of the users that are restricted to one.
    var prefixes: [[UInt8]] {
        let list = state.withLock { $0.list }
        return Set(list.accounts.map(\.prefix).filter { !$0.isEmpty })
            .sorted { $0.lexicographicallyPrecedes($1) }
    }

    func successor(of account: Account) -> Account? {
        state.withLock { $0.list }.successor(of: account)
    }

    private func code(_ name: [UInt8], _ password: [UInt8]) -> [UInt8] {
        // The separator is unambiguous because names cannot contain spaces.
        let text = name + [UInt8(ascii: " ")] + password
        var code = [UInt8](repeating: 0, count: 32)
        precondition(kiln_hmac(key, 32, text, UInt(text.count), &code) == 1)
        return code
    }
}
