// The list of recent prefix flushes. It is kept outside the routing table, so that flushes can be
// frequent. It is replicated through the Raft log, so that every node learns of the flushes before
// it serves, however long it was down.
//
// A flush stays in the list while any node may still hold or receive an item that it invalidated.

import Placement
public import Primitives

/// The replicated list of recent prefix flushes.
public struct FlushMemory: Equatable, Sendable {
    /// Flushes that some member may not have applied yet, sorted by number.
    public private(set) var flushes: [PrefixFlush] = []
    /// Flushes up to this number may have been dropped from the list.
    public private(set) var forgotten: UInt64 = 0

    /// Creates an empty list.
    public init() {}

    /// The number of the latest remembered flush; 0 if there is none.
    var latest: UInt64 { flushes.last?.number ?? 0 }

    /// An upper bound on the numbers of all flushes so far, including forgotten ones.
    var newest: UInt64 { max(latest, forgotten) }

    /// Adds a flush of some prefixes, and prunes flushes that are no longer needed.
    ///
    /// - Parameters:
    /// - prefixes: The prefixes; empty to only prune.
    /// - number: The flush's log index.
    /// - swept: All members have swept the flushes up to this number.
    /// - topology: The current table.
    /// - Returns: True if all the prefixes fit; otherwise none was added.
    mutating func add(
        _ prefixes: [[UInt8]], number: UInt64, sweptThrough swept: UInt64, _ topology: Topology
    ) -> Bool {
        prune(sweptThrough: swept, topology)
        guard prefixes.count <= PrefixFlush.limit else { return false }
        // A flush supersedes older flushes of longer prefixes that it covers. In sorted order, a
        // prefix directly precedes all strings that start with it, so a binary search finds the
        // covering prefix.
        var fresh: [[UInt8]] = []
        func isCovered(_ prefix: [UInt8]) -> Bool {
            let next = fresh.partitioningIndex { prefix.lexicographicallyPrecedes($0) }
            return next > 0 && prefix.starts(with: fresh[next - 1])
        }
        for prefix in prefixes.sorted(by: { $0.lexicographicallyPrecedes($1) })
        where (1...PrefixFlush.prefixLimit).contains(prefix.count) && !isCovered(prefix) {
            fresh.append(prefix)
        }
        let next =
            flushes.filter { !isCovered($0.prefix) }
            + fresh.map { PrefixFlush($0, number: number, epoch: topology.epoch) }
        guard next.count <= PrefixFlush.limit else { return false }
        flushes = next
        return true
    }

    /// Returns true if some flush is no longer needed because all members have removed its items.
    func hasSwept(through swept: UInt64, _ topology: Topology) -> Bool {
        var next = self
        next.prune(sweptThrough: swept, topology)
        return next.flushes.count < flushes.count
    }

    private mutating func prune(sweptThrough swept: UInt64, _ topology: Topology) {
        // A removed member may return with its items, so keep the flushes that it missed. Drop them
        // anyway if too many accumulate. The member then discards its items when it returns (see
        // ``hasGap(after:known:applied:)``).
        guard topology.previousOwners.isEmpty || flushes.count > PrefixFlush.limit / 2 else {
            return
        }
        // A running hand-off may still deliver items from before a flush, so keep that flush.
        let oldest = topology.handOffs.map(\.id).min() ?? .max
        let rest = flushes.drop { $0.number <= swept && $0.epoch < oldest }
        guard rest.count < flushes.count else { return }
        forgotten = max(forgotten, flushes[rest.startIndex - 1].number)
        flushes = Array(rest)
    }

    /// Checks whether a node that adopts this list may miss a flush.
    ///
    /// - Parameters:
    /// - former: The node's previous list.
    /// - known: Its shards know all flushes up to this number.
    /// - applied: It has applied the log up to this index.
    /// - Returns: True if a flush that the node does not know may have been forgotten.
    func hasGap(after former: FlushMemory, known: UInt64, applied: UInt64) -> Bool {
        forgotten > max(known, applied)
            || former.flushes.contains {
                $0.number > known && $0.number <= forgotten && !flushes.contains($0)
            }
    }
}

// In Protobuf's wire format; the schema is FlushMemory in proto/control.proto.
extension FlushMemory: ProtobufMessage {
    package static var blank: Self { Self() }

    /// Creates an empty list for an older release's snapshot; flushes up to `number` count as
    /// forgotten.
    init(forgottenThrough number: UInt64) { forgotten = number }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &forgotten)
        try fields.parts(2, &flushes, limit: PrefixFlush.limit)
    }
}

extension PrefixFlush: ProtobufMessage {
    package static var blank: Self { Self([], number: 0, epoch: 0) }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        var (prefix, number, epoch) = (prefix, number, epoch)
        try fields.bytes(1, &prefix, limit: Self.prefixLimit)
        try fields.varint(2, &number)
        try fields.varint(3, &epoch)
        if !fields.isWriting { self = Self(prefix, number: number, epoch: epoch) }
    }
}
