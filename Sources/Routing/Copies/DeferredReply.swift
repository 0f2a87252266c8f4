// Replies of commands that wait until all copies of their key have ended.
internal import DataPlane

/// The place for the reply of a command that waits in a shard.
struct DeferredReply: Sendable {
    /// The connection that it goes to, if that is still there.
    let connection: ConnectionNumber
    let command: PeerCommand
    /// The number of another node's request; nil for a client's command.
    let request: UInt64?
    /// True if it is one key of a line, whose `END` comes later.
    let isPart: Bool
    /// The number of a client's reply among those of the connection.
    var slot = 0
    /// True once a later command of its connection on the same key has been run before it.
    var isOvertaken = false
}

/// The outcome of a command that waited.
public struct DeferredResult: Sendable {
    /// Stands for a command whose reply nobody waits for.
    static let nobody = UInt64.max
    private static let loopShift: UInt64 = 48

    /// The number of the command, which names its loop as well.
    package let ticket: UInt64
    /// The command itself: if it was not run, whoever sent it may send it to another node.
    let command: [UInt8]
    /// Its reply, without the `END` of a retrieval; nil if it was not run.
    var reply: [UInt8]?
    /// True for a retrieval, whose last hit is followed by `END`.
    var isRetrieval = false
    /// The right to fill its key, if it has won that.
    var grant: FillLeases.Grant?

    /// The loop whose connection waits for it; nil if nobody does.
    var loop: Int? { ticket == Self.nobody ? nil : Int(ticket >> Self.loopShift) }

    /// Returns the number of a loop's command: no two loops of a node have one in common.
    static func ticket(_ number: UInt64, of loop: Int) -> UInt64 {
        UInt64(loop) << loopShift | number
    }
}
