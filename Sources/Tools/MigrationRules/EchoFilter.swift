import Primitives

/// Recognises the log lines that the caller's own commands cause.
///
/// Logs do not identify the client of a delete or of a forwarded command, so the filter counts
/// lines by key. If a client's line is taken for an echo, the echo is then taken for the client's
/// line, which has the same effect.
public struct EchoFilter: Sendable {
    /// A kind of log line.
    public enum Kind: UInt64, Sendable {
        case miss, store, deletion
    }

    /// The maximum seconds for which an echo is expected; a log can lose it.
    public static let lifetime = 20.0

    private var new: [UInt64: Int] = [:]
    private var old: [UInt64: Int] = [:]
    private var rotatedAt = -Double.infinity

    /// Creates a filter that expects nothing.
    public init() {}

    /// Expects one more line.
    public mutating func expect(_ kind: Kind, _ key: ArraySlice<UInt8>) {
        new[KeyHash(slice: key).value &+ kind.rawValue, default: 0] += 1
    }

    /// Returns true if the line was expected, and then expects it once less.
    public mutating func consume(_ kind: Kind, _ key: ArraySlice<UInt8>) -> Bool {
        let name = KeyHash(slice: key).value &+ kind.rawValue
        return Self.take(name, from: &old) || Self.take(name, from: &new)
    }

    /// Forgets the echoes that are overdue.
    public mutating func expire(at now: Double) {
        // Two rotations fit well within the lifetime, even if a call is late.
        guard now - rotatedAt >= Self.lifetime / 4 else { return }
        (old, new, rotatedAt) = (new, [:], now)
    }

    private static func take(_ name: UInt64, from counts: inout [UInt64: Int]) -> Bool {
        guard let count = counts.removeValue(forKey: name) else { return false }
        if count > 1 { counts[name] = count - 1 }
        return true
    }
}
