// One node's part in prefix flushes, beside the replicated `FlushMemory`.

import Primitives

/// The prefix flushes that a node has yet to propose, and how far it knows and has swept the rest.
struct FlushProgress: Sendable {
    /// The flushes that are queued behind the batch in flight.
    var queue = FlushQueue()
    /// All of this node's shards know the flushes up to this number.
    var known: UInt64 = 0
    /// The latest flush whose items have been removed on this node, and on all members.
    var (swept, sweptEverywhere): (UInt64, UInt64) = (0, 0)
    /// The number of times that this node may have missed flushes; see ``ClusterFlushes/gaps``.
    var gaps: UInt64 = 0
    /// The latest delayed flush that was committed while this process ran, and when it is due.
    var timed: (flush: DelayedFlush, due: Instant)?
}
