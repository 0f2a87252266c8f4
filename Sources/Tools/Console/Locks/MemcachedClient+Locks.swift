/// A node's reply to a request to acquire, renew or release a lock.
public enum LockReply: Equatable, Sendable {
    /// The client holds the lock, with this fencing token.
    case held(token: UInt64)
    /// Another client holds the lock.
    case taken
    /// The lock was released.
    case released
    /// This client no longer holds the lock.
    case lost
}

extension MemcachedClient {
    /// Asks for a lock, and waits if another client holds it.
    ///
    /// - Parameters:
    ///   - name: The lock's name.
    ///   - seconds: The time to live after each renewal.
    ///   - waitMilliseconds: The maximum time to wait.
    ///   - request: A unique name of at least 16 letters for this request. If the request is
    ///     repeated with it, even through another node, the cluster returns the same lock.
    /// - Returns: The lock's token, or ``LockReply/taken`` if another client held it all the
    ///   time.
    /// - Throws: ``ConsoleError`` if no node has decided.
    public mutating func acquireLock(
        _ name: String, seconds: Int, waitMilliseconds: Int, request: String
    ) throws(ConsoleError) -> LockReply {
        limitWaits(milliseconds: waitMilliseconds + 5_000)
        return try lockReply(
            to: "ml", name, "T\(seconds) W\(waitMilliseconds) O\(request)")
    }

    /// Renews a lock for another `seconds`, waiting at most `withinMilliseconds` for the reply.
    public mutating func renewLock(
        _ name: String, token: UInt64, seconds: Int, withinMilliseconds: Int
    ) throws(ConsoleError) -> LockReply {
        limitWaits(milliseconds: withinMilliseconds)
        return try lockReply(to: "ml", name, "C\(token) T\(seconds)")
    }

    /// Releases a lock.
    public mutating func releaseLock(
        _ name: String, token: UInt64
    ) throws(ConsoleError) -> LockReply {
        limitWaits(milliseconds: 5_000)
        return try lockReply(to: "mu", name, "C\(token)")
    }

    private mutating func lockReply(
        to verb: String, _ name: String, _ flags: String
    ) throws(ConsoleError) -> LockReply {
        try Self.check(name)
        try send(line: "\(verb) \(name) \(flags)")
        let line = try replyLine()
        let words = line.split(separator: " ")
        switch words.first {
        case "HD" where verb == "mu": return .released
        case "HD":
            guard words.count > 1, words[1].first == "c", let token = UInt64(words[1].dropFirst())
            else { throw unexpected(line) }
            return .held(token: token)
        case "NS": return .taken
        case "NF", "EX": return .lost
        default: throw unexpected(line)
        }
    }
}
