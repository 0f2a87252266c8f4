internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// A read whose client prefers to wait while another client fills the key.
struct WaitingRead: Sendable {
    /// The state of a waiting read.
    enum State: Sendable {
        /// The read has been sent to the key's owner.
        case asked
        /// Another client holds the fill lease. The read is retried when the lease ends, or at
        /// `askAt` at the latest.
        case waiting(askAt: Instant)
        /// The lease has ended, and the read should be retried.
        case ready
    }

    /// The backoff range for retries when the owner knows of no lease, in nanoseconds.
    ///
    /// The delay grows because a thousand clients may be waiting on an owner that has just taken
    /// over.
    private static let (firstPause, longestPause): (Int64, Int64) = (10_000_000, 200_000_000)

    /// The command to send to the owner.
    let text: [UInt8]
    /// The decoded key.
    let key: [UInt8]
    /// The hash of the key.
    let hash: KeyHash
    /// The time at which the client stops waiting and gets a miss.
    let deadline: Instant
    /// The classic command that the client sent, or nil for a meta get.
    let classic: Verb?
    /// The reply to send if the owner is unreachable.
    let failure: ForwardFailure
    /// The read's slot in its connection's reply queue.
    var slot = 0
    var state = State.asked
    /// The reply to send if the wait times out.
    var losingReply: [UInt8] = []
    var pause = Self.firstPause
    /// False once the client has stopped sending.
    var mayWait = true

    /// The read as a command to forward to the key's owner.
    var command: PeerCommand {
        var command = PeerCommand(classic ?? .metaGet, hash, failure)
        command.mayFill = true
        command.waitsForFill = true
        return command
    }

    /// Returns the current retry delay and doubles the next one.
    mutating func takePause() -> Int64 {
        defer { pause = min(2 * pause, Self.longestPause) }
        return pause
    }

    /// Returns the meta get that is sent in place of a classic get.
    ///
    /// On a miss it creates a stub, which lasts long enough for a slow origin to respond. Classic
    /// commands do not see the stub.
    static func question(for key: UnsafeRawBufferPointer) -> [UInt8] {
        var text = ByteWriter(capacity: 400)
        // Send the key as is, because the longest keys would be too long in base64.
        text.append("mg ")
        text.append(unsafe: key)
        text.append(" f c v N30\r\n")
        return Array(text.unsafeBytes)
    }
}

extension PeerReply {
    /// Converts the reply to a waiting read into the format that its client expects.
    func shaped(for read: WaitingRead) -> [UInt8] {
        read.classic.map { classic($0, read.key) } ?? Array(bytes)
    }
}
