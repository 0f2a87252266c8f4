// The state of a server whose disk is full or was emptied.

internal import Primitives
internal import Raft

/// A server's progress from a disk that it cannot trust back to a vote.
struct DiskTrust: Sendable {
    /// The time at which this process's disk failed.
    var gaveUpVoteAt: Instant?
    /// A configuration that lists this server as a voter, although the leader says it no longer is.
    var outdatedConfiguration: RaftInstance.Configuration?
    /// The log index that this server must apply before it may vote; nil until a leader has
    /// confirmed that this server is not a voter.
    var catchesUpTo: UInt64?
    /// The number of disk writes that must finish before this server may vote again; nil if it is
    /// not waiting for any.
    var writesUntilTrust: Int?
}
