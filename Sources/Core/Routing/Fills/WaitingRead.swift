internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// A read that missed and can wait for another client to fill the key.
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

    /// The first and longest retry delay, used if the owner reports no fill lease.
    ///
    /// The delay grows so that a thousand waiting clients do not overload a key's new owner.
    private static let firstPause = Interval.milliseconds(10)
    private static let longestPause = Interval.milliseconds(200)

    /// The command to send to the owner.
    let text: [UInt8]
    /// The decoded key.
    let key: [UInt8]
    /// The hash of the key.
    let hash: KeyHash
    /// The time at which the client stops waiting and gets a miss.
    let deadline: Instant
    /// The client's command if it was `get` or `gets`, or nil for a meta get.
    let classic: Verb?
    /// The reply to send if the owner is unreachable.
    let failure: ForwardFailure
    /// The read's slot in its connection's reply queue.
    var slot = 0
    var state = State.asked
    /// The reply to send if the wait times out.
    var losingReply: [UInt8] = []
    var pause = Self.firstPause
    /// True if the read may keep waiting, which it must not once the client has stopped sending.
    var mayWait = true

    /// The read as a command to forward to the key's owner.
    var command: PeerCommand {
        var command = PeerCommand(classic ?? .metaGet, hash, failure)
        command.mayFill = true
        command.waitsForFill = true
        return command
    }

    /// Returns the current retry delay and doubles the next one.
    mutating func nextPause() -> Interval {
        defer { pause = min(pause * 2, Self.longestPause) }
        return pause
    }

    /// Returns the meta get that is sent to the owner in place of a client's `get` or `gets`.
    ///
    /// On a miss, the meta get creates a placeholder item (a stub) that lasts long enough for a
    /// slow backend to respond. Non-meta commands do not see the stub.
    static func question(for key: UnsafeRawBufferPointer) -> [UInt8] {
        var text = ByteWriter(capacity: 400)
        // Do not encode the key in base64, because a long key would then exceed the length limit.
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
