// The record that a control plane leaves to its node's next process in a restart in place.
import Placement
package import Primitives
import Raft

/// Proof that a process has stopped serving, and the state that lets its successor serve at once.
///
/// Only one process may ever start from a record, because the record can hold a voter's whole log.
public struct Succession: Equatable, Sendable {
    /// The identity of the process that has stopped.
    var identity: Identity
    /// The leader that it last knew.
    var leader: NodeID?
    /// The latest epoch whose previous owners have all stopped serving.
    public internal(set) var settledEpoch: UInt64 = 0
    /// True if the process had a serve lease when it was told to stop.
    var wasServing = false
    /// The Raft state of a node without a data directory, and whether that node may vote.
    var log: RaftInstance.PersistedState?
    var mayVote = false
    /// True if connections that had written were closed, so their clients may have dropped writes.
    public var hasClosedWriters = false
    /// The time for which clients had been waiting when the successor started; it is not stored.
    public var pause = Duration.zero

    /// Makes `next` the identity of the successor.
    ///
    /// - Parameters:
    ///   - next: The identity with which the new process would otherwise start.
    ///   - hasDisk: True if the new process has a data directory, from which `next` comes.
    /// - Returns: False if the new process is another node, which must ignore this record. That
    ///   happens if the node's name or data directory was changed.
    public func resume(_ next: inout Identity, hasDisk: Bool) -> Bool {
        guard next.name == identity.name, identity.cluster != 0,
            hasDisk ? next.cluster == identity.cluster : log != nil
        else { return false }
        if !hasDisk { (next.cluster, next.isVoteVoid) = (identity.cluster, identity.isVoteVoid) }
        next.bootID = max(next.bootID, identity.bootID + 1)
        next.incarnation = max(next.incarnation, identity.incarnation + 1)
        return true
    }
}

extension Succession: ProtobufMessage {
    package static var blank: Self { Self(identity: .blank) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &identity)
        try fields.id(2, &leader)
        try fields.varint(3, &settledEpoch)
        try fields.bool(4, &wasServing)
        var written = log.map { WrittenLog(state: $0) }
        try fields.part(5, &written)
        log = written?.state
        try fields.bool(6, &mayVote)
        try fields.bool(7, &hasClosedWriters)
        try fields.require(1)
    }
}

/// The wire form of a node's Raft state.
private struct WrittenLog: ProtobufMessage {
    /// More entries than a snapshot can leave uncommitted.
    private static let entryLimit = 1 << 20
    static var blank: Self { Self(state: RaftInstance.PersistedState()) }

    var state: RaftInstance.PersistedState

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.part(1, &state.hardState)
        try fields.part(2, &state.snapshot)
        try fields.parts(3, &state.entries, limit: Self.entryLimit)
    }
}
