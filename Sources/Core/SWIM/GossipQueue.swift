// The queue of updates to gossip, with the number of times each has been sent (DSN 2002, section
// 4.1).

import Primitives

/// The queue of members whose latest state has yet to be gossiped.
///
/// The least-sent entries come first, and among those the newest. The queue holds only IDs, and
/// each update is built when it is sent. A member therefore has at most one entry, so the queue is
/// never larger than the member table.
struct GossipQueue: Sendable {
    struct Entry: Equatable, Sendable {
        let id: NodeID
        /// The number of times the update has been sent.
        var sends: Int
        /// A sequence number that increases with each queued update.
        let stamp: UInt64

        func goesBefore(_ other: Entry) -> Bool {
            sends == other.sends ? stamp > other.stamp : sends < other.sends
        }
    }

    private(set) var entries: [Entry] = []
    private var nextStamp: UInt64 = 0

    var isEmpty: Bool { entries.isEmpty }

    /// Queues a new update about `id` at the front, replacing any older entry for that member.
    mutating func add(_ id: NodeID) {
        remove(id)
        insert(Entry(id: id, sends: 0, stamp: nextStamp))
        nextStamp += 1
    }

    mutating func remove(_ id: NodeID) {
        entries.removeAll { $0.id == id }
    }

    /// Counts one more transmission for the entries at `sent`, and removes the entries at
    /// `dropped`.
    ///
    /// Both lists hold indices in ascending order. An entry leaves the queue after `limit`
    /// transmissions.
    mutating func settle(sent: [Int], dropped: [Int], limit: Int) {
        let told = sent.map { entries[$0] }
        var leaving = (sent + dropped).sorted()[...]
        var position = -1
        entries.removeAll { _ in
            position += 1
            guard leaving.first == position else { return false }
            leaving.removeFirst()
            return true
        }
        for var entry in told {
            entry.sends += 1
            if entry.sends < limit { insert(entry) }
        }
    }

    private mutating func insert(_ entry: Entry) {
        entries.insert(entry, at: entries.partitioningIndex { !$0.goesBefore(entry) })
    }
}
