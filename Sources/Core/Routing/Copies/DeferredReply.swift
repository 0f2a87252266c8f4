// The replies of commands that wait for their key's copies to be invalidated.
internal import DataPlane
internal import Primitives

/// The destination of the reply to a command that is queued in a shard.
struct DeferredReply: Sendable {
    /// The connection to reply on, which may have closed in the meantime.
    let connection: ConnectionNumber
    let command: PeerCommand
    /// The request number if another node forwarded the command, or nil if a local client sent it.
    let request: UInt64?
    /// True for one key of a multi-key read, whose `END` is sent separately.
    let isPart: Bool
    /// The reply's slot in the client's reply queue.
    var slot = 0
    /// True once a later command on the same connection and key has run ahead of this one.
    var isOvertaken = false

    /// Returns a client's command as a request that begins now.
    func pending(at now: Instant) -> PendingRequest {
        PendingRequest(
            command, of: connection, slot: slot, isPart: isPart, isUnordered: false, at: now)
    }
}

/// The result of a command that had to wait for its key's copies to be invalidated.
public struct DeferredResult: Sendable {
    /// A special ticket that marks an internal command, whose reply is discarded.
    static let nobody = UInt64.max
    private static let loopShift: UInt64 = 48

    /// The command's ID, whose top bits identify the event loop that received the command.
    package let ticket: UInt64
    /// The command's bytes, so that it can be forwarded if it was not run.
    let command: [UInt8]
    /// The reply without a retrieval's `END`, or nil if the command was not run.
    var reply: [UInt8]?
    /// True if the command is a retrieval such as `get`, so its reply must end with `END`.
    var isRetrieval = false
    /// The fill lease that the command won, if any.
    var grant: FillLeases.Grant?

    /// The conditions that must be met before the reply is sent.
    var needs = ReplyNeeds()
    /// True if one of them has failed, so that the outcome is unknown.
    var isUnconfirmed = false

    /// The event loop waiting for the result, or nil if there is none.
    var loop: Int? { ticket == Self.nobody ? nil : Int(ticket >> Self.loopShift) }

    /// Returns a ticket that is unique across all event loops of a node.
    static func ticket(_ number: UInt64, of loop: Int) -> UInt64 {
        UInt64(loop) << loopShift | number
    }
}
