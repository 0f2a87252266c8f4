// The changes of a shard that its backup nodes have not all confirmed.
import Primitives

/// A shard's changed keys, from their change until all backup nodes confirm their state.
///
/// Changes are numbered. A key's state is read when it is sent, so one entry stands for all changes
/// of its key until then. Each entry has a fixed position, and each stream keeps its own next one.
struct UnconfirmedChanges {
    /// The number of entries at which further writes are refused.
    static let limit = 1 << 16

    struct Entry {
        let number: UInt64
        let key: [UInt8]
        let hash: KeyHash
        /// The shard's epoch at the time of the change.
        let epoch: UInt64
        /// The position of the key's previous entry.
        fileprivate let previous: Int?
        /// The receipts of the entry's writes.
        fileprivate var receipts: [UInt8] = []
    }

    /// The number of the latest change.
    private(set) var latest: UInt64 = 0
    /// The number up to which all changes are confirmed.
    private(set) var confirmed: UInt64 = 0
    /// The position of the oldest unconfirmed entry.
    private(set) var start = 0
    /// The entries, oldest first.
    private var entries: [Entry] = []
    /// The position of the first entry that no stream has sent.
    private var unsent = 0
    /// The number of entries that were removed from the front of `entries`.
    private var removed = 0
    /// The position of each key's last entry.
    private var positions: [KeyHash: Int] = [:]

    /// The position after the last entry.
    var end: Int { removed + entries.count }
    var count: Int { end - start }
    var all: ArraySlice<Entry> { entries[(start - removed)...] }

    subscript(position: Int) -> Entry { entries[position - removed] }

    /// Returns the keys from a position on, in order.
    func keys(from position: Int) -> some Sequence<[UInt8]> {
        entries[(position - removed)...].lazy.map(\.key)
    }

    /// Returns the number up to which the entries before a position cover all changes.
    func number(before position: Int) -> UInt64 {
        position < end ? entries[position - removed].number - 1 : latest
    }

    /// Returns true if a key may have a state that a backup node lacks.
    func contains(_ hash: KeyHash) -> Bool { count > 0 && positions[hash] != nil }

    mutating func add(_ key: RawSpan, _ hash: KeyHash, in epoch: UInt64) {
        latest += 1
        key.withUnsafeBytes { key in
            let previous = positions.updateValue(end, forKey: hash)
            if let previous, previous >= unsent, self[previous].key.elementsEqual(key) {
                return positions[hash] = previous
            }
            entries.append(
                Entry(number: latest, key: Array(key), hash: hash, epoch: epoch, previous: previous)
            )
        }
    }

    /// Adds a receipt to a key's unsent entry, or returns false if it has none.
    mutating func add(receipt: UnsafeRawBufferPointer, to hash: KeyHash) -> Bool {
        guard let position = entries.last?.hash == hash ? end - 1 : positions[hash],
            position >= unsent
        else { return false }
        entries[position - removed].receipts.append(contentsOf: receipt)
        return true
    }

    /// Returns true if the key of an entry has an earlier one at `first` or after it.
    func repeatsKey(at position: Int, since first: Int) -> Bool {
        guard let previous = self[position].previous, previous >= first else { return false }
        return self[previous].key == self[position].key
    }

    /// Returns the receipts in a key's entries from a position on.
    func receipts(of hash: KeyHash, from first: Int) -> [UInt8] {
        var found: [UInt8] = []
        var next = count > 0 ? positions[hash] : nil
        while let position = next, position >= first {
            let entry = self[position]
            if found.isEmpty { found = entry.receipts } else { found += entry.receipts }
            next = entry.previous
        }
        return found
    }

    /// Records that a stream has sent the entries before a position.
    mutating func markSent(before position: Int) { unsent = max(unsent, position) }

    /// Removes the entries before a position.
    mutating func confirm(before position: Int) {
        confirmed = number(before: position)
        while start < position {
            let hash = entries[start - removed].hash
            if let index = positions.index(forKey: hash), positions.values[index] == start {
                positions.remove(at: index)
            }
            start += 1
        }
        markSent(before: start)
        guard (start - removed) * 2 >= entries.count else { return }
        entries.removeFirst(start - removed)
        removed = start
    }
}
