// Who may use a node, and who has proved to be whom.
internal import COpenSSL
internal import NodeTransport
internal import Synchronization
internal import TextFiles

/// The accounts in force, and passwords that have been checked before.
final class Accounts: Sendable {
    /// The verdict on a login that needs no hashing.
    enum Verdict {
        case admitted(Account)
        case refused
        /// The password's hash has to be made first, which takes too long for a loop.
        case slow
    }

    private static let fileLimitBytes = 256 << 10
    /// Logins remembered; more users than that pay the hash's time again.
    private static let rememberedLimit = 4_096

    private struct State {
        var list: AccountList
        /// Codes of names with their passwords, for those that take long to check.
        var remembered: [[UInt8]: Account] = [:]
    }

    private let path: String
    private let state: Mutex<State>
    /// The key under which logins are remembered.
    private let key = SecureRandom.bytes(32)
    /// Rises with each reading of the file: loops then look whom they still may serve.
    let generation = Atomic<Int>(0)

    /// Reads the file; a node that cannot must not start.
    init(file path: String) throws(NodeError) {
        self.path = path
        state = Mutex(State(list: try Self.read(path)))
    }

    private static func read(
        _ path: String, key: [UInt8] = SecureRandom.bytes(32)
    ) throws(NodeError) -> AccountList {
        do throws(TextProblem) {
            let file = try TextFile(path: path, limitBytes: fileLimitBytes, isSecret: true)
            return try AccountList(file, key: key)
        } catch { throw .badAuthFile(path: path, line: error.line, reason: error.reason) }
    }

    /// Reads the file again; where it is wrong, the accounts stay as they were.
    func reload() throws(NodeError) {
        let key = state.withLock { $0.list.key }
        let list = try Self.read(path, key: key)
        state.withLock { state in
            // Who has the same password still need not have it checked again.
            state.remembered = state.remembered.compactMapValues { list.successor(of: $0) }
            state.list = list
        }
        generation.wrappingAdd(1, ordering: .releasing)
    }

    /// Judges a login without taking long: microseconds, whatever it says.
    func judge(_ name: [UInt8], _ password: [UInt8]) -> Verdict {
        let code = code(name, password)
        let (list, known) = state.withLock { ($0.list, $0.remembered[code]) }
        if let known { return .admitted(known) }
        if let account = list.quickMatch(name, password) { return .admitted(account) }
        return list.hasHashes ? .slow : .refused
    }

    /// Judges a login that has to be thought about: some 50 ms.
    func check(_ name: [UInt8], _ password: [UInt8]) -> Account? {
        let list = state.withLock { $0.list }
        guard let account = list.slowMatch(name, password) else { return nil }
        let code = code(name, password)
        state.withLock { state in
            // Another list may have come meanwhile: then it is asked anew next time.
            guard state.list.accounts.contains(where: { $0 === account }) else { return }
            if state.remembered.count >= Self.rememberedLimit { state.remembered = [:] }
            state.remembered[code] = account
        }
        return account
    }

    /// Prefixes of the users that have a part of the keys, each once.
    var prefixes: [[UInt8]] {
        let list = state.withLock { $0.list }
        return Set(list.accounts.map(\.prefix).filter { !$0.isEmpty })
            .sorted { $0.lexicographicallyPrecedes($1) }
    }

    func successor(of account: Account) -> Account? {
        state.withLock { $0.list }.successor(of: account)
    }

    private func code(_ name: [UInt8], _ password: [UInt8]) -> [UInt8] {
        // A name has no space.
        let text = name + [UInt8(ascii: " ")] + password
        var code = [UInt8](repeating: 0, count: 32)
        precondition(kiln_hmac(key, 32, text, UInt(text.count), &code) == 1)
        return code
    }
}
