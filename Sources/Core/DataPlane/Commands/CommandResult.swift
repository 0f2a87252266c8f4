// Command results for the node's own use, so that it never has to parse the replies it sends.

/// The result of a command on one key.
public struct CommandResult: Equatable, Sendable {
    /// The effect of the command.
    public enum Outcome: UInt8, Sendable {
        /// The item existed and was read, changed or removed.
        ///
        /// For `mg`, the empty placeholder (stub) of a missing key counts too, even if it was just
        /// created.
        case hit
        /// The item did not exist, and nothing was stored.
        case miss
        /// A value was stored.
        case stored
        /// The condition of the command was not met.
        case notStored
        /// The item has changed since the client read it.
        case exists
        /// The value is too large, is not a number, or does not fit in memory.
        case refused
    }

    /// The state of the key's fill lease, as seen by the command's client.
    public enum Fill: UInt8, Sendable {
        /// The command did not involve a fill lease.
        case none
        /// The client won the lease, so it should fetch the value and store it.
        case won
        /// Another client holds the lease, and there is no value yet.
        case lost
    }

    /// The effect of the command.
    public let outcome: Outcome
    /// The state of the key's fill lease.
    public let fill: Fill
    /// The size in bytes of the value that was read or sent for storing, otherwise 0.
    public let valueCount: UInt32

    /// The result of a command that found no item.
    public static var miss: CommandResult {
        @inline(__always) get { CommandResult(.miss) }
    }

    /// Creates a result.
    @inline(__always)
    public init(_ outcome: Outcome, fill: Fill = .none, valueCount: Int = 0) {
        self.outcome = outcome
        self.fill = fill
        self.valueCount = UInt32(truncatingIfNeeded: valueCount)
    }

    /// Creates a hit or a miss.
    init(isHit: Bool) { self.init(isHit ? .hit : .miss) }
}
