internal import DataPlane
internal import MemcacheProtocol
internal import Primitives

/// A read whose client would rather wait than be told that another one fetches the value.
struct WaitingRead: Sendable {
    /// The state of a read, with what belongs to it.
    enum State: Sendable {
        /// The owner of the key is being asked.
        case asked
        /// Another client has the right to fetch the value; the owner is asked again at this time,
        /// if the end of that is not told before.
        case waiting(askAt: Instant)
        /// That has ended: the owner is to be asked again.
        case ready
    }

    /// The pause after an answer that tells of no lease: longer each time, as there may be a
    /// thousand clients, and an owner that has just taken over.
    private static let (firstPause, longestPause): (Int64, Int64) = (10_000_000, 200_000_000)

    /// The read, as a client sends it.
    let text: [UInt8]
    /// Its key, decoded.
    let key: [UInt8]
    /// The hash of the key.
    let hash: KeyHash
    /// The time at which the client is told that there is no value.
    let deadline: Instant
    /// The classic command that the client has sent; nil for a meta get.
    let classic: Verb?
    /// The answer if the owner can't be asked.
    let failure: ForwardFailure
    /// The number of its reply among those of its connection.
    var slot = 0
    var state = State.asked
    /// The reply when the time is up.
    var losingReply: [UInt8] = []
    var pause = Self.firstPause
    /// False once its client says nothing more.
    var mayWait = true

    /// The read for the key's owner.
    var command: PeerCommand {
        var command = PeerCommand(classic ?? .metaGet, hash, failure)
        command.mayFill = true
        command.waitsForFill = true
        return command
    }

    /// Returns the present pause, and makes the next one longer.
    mutating func takePause() -> Int64 {
        defer { pause = min(2 * pause, Self.longestPause) }
        return pause
    }

    /// Returns the meta get that stands for a classic one.
    ///
    /// Its stub lasts as long as any origin may take; nothing that a classic client does sees it.
    static func question(for key: UnsafeRawBufferPointer) -> [UInt8] {
        var text = ByteWriter(capacity: 400)
        // As it came: the longest keys would be too long in base64.
        text.append("mg ")
        text.append(unsafe: key)
        text.append(" f c v N30\r\n")
        return Array(text.unsafeBytes)
    }
}

extension PeerReply {
    /// Returns the reply to a read that waits, in the form that its client expects.
    func shaped(for read: WaitingRead) -> [UInt8] {
        read.classic.map { classic($0, read.key) } ?? Array(bytes)
    }
}
