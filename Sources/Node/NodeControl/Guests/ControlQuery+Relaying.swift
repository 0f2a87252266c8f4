// The requests that a guest passes on, and their answers, in the client protocol.
internal import ControlPlane
internal import Glibc
internal import HotKeys
internal import NodeTransport
internal import Primitives

extension ControlQuery {
    /// The largest delay of `flush_all` that is not a date, in seconds.
    package static let longestDelay = 60 * 60 * 24 * 30

    /// The time for which the request may wait for a lock.
    var wait: Interval {
        guard case .lock(let lock) = self, case .acquire(_, _, let milliseconds) = lock.action
        else { return .zero }
        return Interval(nanoseconds: Int64(milliseconds) * 1_000_000)
    }

    /// Returns the command, without its line end.
    func line(of guest: GuestGreeting) -> [UInt8] {
        switch self {
        case .flush(_, let prefix) where prefix.isEmpty: return Array("flush_all".utf8)
        case .flush(_, let prefix):
            let text = percentEncoded(prefix).flatMap { $0 == "*" ? "%2A" : String($0) }
            return Array("kiln flush \(String(text))*".utf8)
        case .flushLater(let seconds):
            // The protocol takes a larger number for a date.
            let date = seconds > ControlQuery.longestDelay ? Int(time(nil)) : 0
            return Array("flush_all \(min(date + seconds, Int(Int32.max)))".utf8)
        case .verb(let words, _): return Array("kiln \(words.joined(separator: " "))".utf8)
        case .lock(let lock): return lock.line(of: guest)
        case .newEpoch, .statistics: preconditionFailure("a guest answers \(self) itself")
        }
    }
}

extension LockRequest {
    fileprivate func line(of guest: GuestGreeting) -> [UInt8] {
        switch action {
        case .acquire(var opaque, let seconds, let wait):
            // A short opaque marks a retry only on its own connection, and these are shared.
            if (1..<LockClaim.uniqueOpaqueBytes).contains(opaque.count) {
                opaque = Array(guest.uniqueName(for: Array("\(session) ".utf8) + opaque).utf8)
            }
            let line = command("ml", "T\(seconds) W\(wait)")
            return opaque.isEmpty ? line : line + Array(" O".utf8) + opaque
        case .renew(let token, let seconds):
            return command("ml", "C\(token)" + (seconds > 0 ? " T\(seconds)" : ""))
        case .release(let token): return command("mu", "C\(token)")
        case .seize: return Array("kiln locks break \(percentEncoded(name))".utf8)
        }
    }

    private func command(_ verb: String, _ flags: String) -> [UInt8] {
        Array("\(verb) ".utf8) + name + Array(" \(flags)".utf8)
    }
}

extension ControlAnswer {
    /// Parses a member's reply, or returns nil if more of it must come.
    init?(_ bytes: UnsafeRawBufferPointer, to query: ControlQuery) {
        guard let end = bytes.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
        let line = String(decoding: bytes[..<end].dropLast(), as: UTF8.self)
        let words = line.split(separator: " ")
        let isOfVerb = words.dropFirst().first == "kiln:"
        let rest = words.dropFirst().drop { $0 == "kiln:" }.joined(separator: " ")
        switch words.first {
        case "VALUE":
            guard let count = words.last.flatMap({ UInt32($0) }).map(Int.init),
                bytes.count >= end + 1 + count + "\r\nEND\r\n".utf8.count
            else { return nil }
            let json = String(decoding: bytes[(end + 1)...].prefix(count), as: UTF8.self)
            self = if case .flush = query { .flushed } else { .json(json) }
        case "OK": self = .flushed
        case "HD":
            let token = words.first { $0.first == "c" }.flatMap { UInt64($0.dropFirst()) }
            self = .lock(token.map { .held(token: $0) } ?? .done)
        case "NS": self = .lock(.taken)
        case "NF": self = .lock(.notFound)
        case "EX": self = .lock(.otherToken)
        case "CLIENT_ERROR": self = isOfVerb ? .refused(rest) : .invalid(rest)
        case _ where line + "\r\n" == Self.flushIncomplete.text: self = .flushIncomplete
        default: self = isOfVerb ? .unavailable(rest) : .failed(rest)
        }
    }
}
