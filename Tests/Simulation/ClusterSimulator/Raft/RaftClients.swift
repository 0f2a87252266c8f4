// The simulated clients and their outstanding operations.

import Primitives

/// Clients that each do one operation after another.
struct RaftClients {
    /// The number of clients, enough for a few thousand operations per minute under any faults.
    static let count = 8
    /// The timeout of an operation, which may still take effect afterwards.
    static let patience: Int64 = 1_000_000_000
    /// The pause between an answer and the next operation.
    static let thinkTime: ClosedRange<Int64> = 0...100_000_000
    /// The number of reads per 1,000 operations.
    static let readPermille = 350

    /// An outstanding operation.
    struct Operation {
        var client: Int
        var isRead: Bool
        /// The lowest log index at which the operation may be linearized.
        var floor: UInt64
        /// The machine that received the operation, and its boot ID.
        var machine: Int
        var bootID: UInt64
    }

    /// The outstanding operations by ticket; never iterated, to keep runs deterministic.
    var open: [UInt64: Operation] = [:]
    /// The tickets that a server said would never take effect.
    var refused: Set<UInt64> = []
    /// The command of each committed entry.
    var commands: [UInt64: UInt64] = [:]
    /// The number of operations started.
    var begun: UInt64 = 0
    /// The number of writes and reads answered since the faults stopped.
    var answeredInPeace: UInt64 = 0
    /// The ticket of a read that a leader received after it was cut off.
    var isolatedRead: UInt64?
    /// True once the run is ending and clients start no more operations.
    var areStopped = false
}
