// The changes of a shard that its backup node has not confirmed.
import Primitives

/// A shard's changed keys, from their change until the backup node confirms their state.
///
/// Changes are numbered. A key's state is read when it is sent, so one entry stands for all changes
/// of its key until then.
struct UnconfirmedChanges {
    /// The number of entries at which further writes are refused.
    static let limit = 1 << 16

    struct Entry {
        let number: UInt64
        let key: [UInt8]
        let hash: KeyHash
    }

    /// The number of the latest change.
    private(set) var latest: UInt64 = 0
    /// The number up to which all changes are confirmed.
    private(set) var confirmed: UInt64 = 0
    /// The entries, oldest first; those before `first` are confirmed.
    private var entries: [Entry] = []
    private var first = 0
    /// The index of the first entry that has not been sent.
    private var unsent = 0
    /// The number of entries that were removed from the front of `entries`.
    private var removed = 0
    /// The position of each key's last entry, counting the removed ones.
    private var positions: [KeyHash: Int] = [:]

    var count: Int { entries.count - first }
    var all: ArraySlice<Entry> { entries[first...] }
    /// The next entry to send.
    var next: Entry? { unsent < entries.count ? entries[unsent] : nil }
    /// The keys that are still to be sent, in order.
    var unsentKeys: some Sequence<[UInt8]> { entries[unsent...].lazy.map(\.key) }

    /// The number up to which all changes have been sent.
    var sent: UInt64 { unsent < entries.count ? entries[unsent].number - 1 : latest }

    /// Returns true if a key may have a state that the backup node lacks.
    func contains(_ hash: KeyHash) -> Bool { count > 0 && positions[hash] != nil }

    mutating func add(_ key: RawSpan, _ hash: KeyHash) {
        latest += 1
        key.withUnsafeBytes { key in
            if let place = positions[hash].map({ $0 - removed }), place >= unsent,
                entries[place].key.elementsEqual(key)
            {
                return
            }
            positions[hash] = removed + entries.count
            entries.append(Entry(number: latest, key: Array(key), hash: hash))
        }
    }

    /// Records that ``next`` has been sent.
    mutating func advance() { unsent += 1 }

    /// Makes all unconfirmed entries due again.
    mutating func rewind() { unsent = first }

    /// Removes the entries up to a number that ``sent`` or ``latest`` has had.
    mutating func confirm(through number: UInt64) {
        confirmed = max(confirmed, number)
        while first < entries.count, entries[first].number <= number {
            if positions[entries[first].hash] == removed + first {
                positions[entries[first].hash] = nil
            }
            first += 1
        }
        unsent = max(unsent, first)
        guard first * 2 >= entries.count else { return }
        entries.removeFirst(first)
        removed += first
        unsent -= first
        first = 0
    }
}
