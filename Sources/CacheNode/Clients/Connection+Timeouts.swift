// Timeouts for connections that stall in the middle of a command or reply.
internal import DataPlane
internal import Routing
internal import Glibc
internal import TLS

extension Connection {
    /// The timeout, in seconds, for a client that stops reading replies or stops sending a value.
    private static let stallSeconds: UInt32 = 30
    /// The time limit for sending one command, in seconds.
    ///
    /// It keeps a slow client from holding a buffer forever. A command with a value gets extra time
    /// based on ``leastRate``.
    private static let commandSeconds: UInt32 = 10
    /// The minimum upload rate for a value, in bytes per second.
    private static let leastRate = 16 << 10

    /// Returns true if the client has stopped reading replies or sending a value.
    func hasStalled(at second: UInt32) -> Bool {
        if let output { return second &- output.pointee.progressSecond >= Self.stallSeconds }
        return phase == .uploading && second &- lastActiveSecond >= Self.stallSeconds
    }

    /// Returns true if the client is taking too long to finish a command.
    func isTooSlow(at second: UInt32) -> Bool {
        guard partialSecond != 0, !isPeer, !isBlocked, !hasYielded else { return false }
        let wanted: Int
        switch phase {
        case .commands: wanted = neededBytes
        case .uploading: wanted = upload?.pointee.value.destination.count ?? 0
        case .swallowing: wanted = swallowBytes
        // Login has a separate timeout.
        case .login, .streaming, .closing, .closed: return false
        }
        let seconds = Int(second) - Int(partialSecond)
        return seconds > Int(Self.commandSeconds) + wanted / Self.leastRate
    }

    /// Updates the time at which the current partial command began.
    ///
    /// - Parameters:
    ///   - isLeft: True if unparsed bytes remain.
    ///   - hasBegun: True if some bytes were parsed, so the remainder is a new command.
    ///   - second: The current time.
    @inline(__always)
    mutating func updatePartialStart(isLeft: Bool, hasBegun: Bool, at second: UInt32) {
        let isInside = isLeft || phase != .commands
        guard isInside || partialSecond != 0 else { return }
        if !isInside {
            partialSecond = 0
        } else if partialSecond == 0 || hasBegun && phase == .commands {
            // Avoid 0, which means "no partial command".
            partialSecond = second | 1
        }
    }

    /// True if the peer has disconnected or has sent only a TLS closure alert.
    ///
    /// An alert (RFC 8446, section 6.1) is a record of the alert type or, in TLS 1.3, an encrypted
    /// record of 19 bytes: two for the alert, one for its type and a 16-byte tag. No command is
    /// that short.
    var isAtEndOfInput: Bool {
        var bytes = [UInt8](repeating: 0, count: 64)
        let count = recv(descriptor, &bytes, bytes.count, Int32(MSG_PEEK))
        guard tls != nil, count > 5 else { return count == 0 }
        let length = Int(bytes[3]) << 8 | Int(bytes[4])
        return count == 5 + length && (bytes[0] == 0x15 || bytes[0] == 0x17 && length == 19)
    }
}
