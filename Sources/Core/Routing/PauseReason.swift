// The reasons for which an event loop stops executing a connection's commands.

/// The event that a paused connection waits for.
public enum PauseReason: UInt8, CaseIterable, Sendable {
    /// Pending replies must arrive, because there are too many or a command could overtake them.
    case replies
    /// The link to the owner of the next command's key must have room, and so must the read window.
    case link
    /// This node must get the newer routing table that the sending peer has.
    case table
    /// An earlier flush must complete.
    case flush
    /// Another client must fill the key that this client has read.
    case fill
    /// A hand-off must catch up with this client's writes.
    case handOff
    /// A command of this client must find its key's owner.
    case owner
}
