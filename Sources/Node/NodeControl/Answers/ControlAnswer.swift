// The control thread's answers and their reply texts. Programs match these texts, so keep them.
package import ControlPlane

/// The answer to a ``ControlRequest``.
package enum ControlAnswer: Equatable, Sendable {
    /// The result of a verb of `kiln`, as JSON.
    case json(String)
    /// The verb is invalid, or this client is not allowed to use it.
    case refused(String)
    /// The verb cannot be carried out at the moment.
    case unavailable(String)
    /// All nodes have flushed.
    case flushed
    /// The flush is committed, but not every node has confirmed it.
    case flushIncomplete
    /// Statistics lines, including the final `END`.
    case statistics(String)
    /// The result of a request about a lock.
    case lock(LockAnswer)
    /// A client error that is not about a verb's arguments, such as an invalid lock request.
    case invalid(String)
    /// A flush or lock request failed, or its outcome is unknown.
    case failed(String)

    /// The error text for too many prefix flushes in progress.
    package static let flushesAreFull = "too many prefixes are being flushed, try again"

    /// The reply to a client.
    package var text: String { text(repeating: "") }

    /// The reply to a client that has sent `opaque` with its request about a lock.
    package func text(repeating opaque: String) -> String {
        switch self {
        case .json(let text): "VALUE kiln 0 \(text.utf8.count)\r\n\(text)\r\nEND\r\n"
        case .refused(let reason): "CLIENT_ERROR kiln: \(reason)\r\n"
        case .unavailable(let reason): "SERVER_ERROR kiln: \(reason)\r\n"
        case .flushed: "OK\r\n"
        case .flushIncomplete: "SERVER_ERROR flush incomplete\r\n"
        case .statistics(let text): text
        case .lock(let answer): answer.text(repeating: opaque)
        case .invalid(let reason): "CLIENT_ERROR \(reason)\r\n"
        case .failed(let reason): "SERVER_ERROR \(reason)\r\n"
        }
    }

    /// True if the request succeeded; a failed `noreply` request closes the connection.
    package var isSuccess: Bool {
        switch self {
        case .json, .flushed, .statistics, .lock: true
        case .refused, .unavailable, .flushIncomplete, .invalid, .failed: false
        }
    }
}

extension LockAnswer {
    /// The reply to `ml` and `mu`.
    fileprivate func text(repeating opaque: String) -> String {
        let code: String
        switch self {
        case .held(let token): code = "HD c\(token)"
        case .done: code = "HD"
        case .taken: code = "NS"
        case .notFound: code = "NF"
        case .otherToken: code = "EX"
        case .tooMany: return "SERVER_ERROR too many locks or waiters\r\n"
        }
        return opaque.isEmpty ? "\(code)\r\n" : "\(code) O\(opaque)\r\n"
    }
}
