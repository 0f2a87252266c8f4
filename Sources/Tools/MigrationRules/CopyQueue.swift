/// The keys that wait to be copied or compared, by their numbers in a ``KeyTable``.
///
/// A key is queued once at a time, so the queue is never longer than the table.
struct CopyQueue: Sendable {
    /// Keys that passes have listed: the seconds since the last use above the key's number.
    private var listed: [UInt64] = []
    private var nextListed = 0
    /// Keys that the current pass has added, which are not in order yet.
    private var unsorted: [UInt64] = []
    /// Keys that clients have written, in the order in which they become due.
    private var refreshes: [(number: UInt32, due: Double)] = []
    private var nextRefresh = 0

    var listedCount: Int { listed.count - nextListed + unsorted.count }
    var refreshCount: Int { refreshes.count - nextRefresh }

    mutating func addListed(_ number: Int, idleSeconds: UInt32) {
        unsorted.append(UInt64(idleSeconds) << 32 | UInt64(number))
    }

    /// Makes the keys of ``addListed(_:idleSeconds:)`` available, most recently used first.
    mutating func sortListed() {
        unsorted.sort()
        if nextListed == listed.count {
            (listed, nextListed) = (unsorted, 0)
        } else {
            listed += unsorted
        }
        unsorted = []
    }

    /// Adds a key for another attempt after the keys that are already sorted.
    mutating func addAgain(_ number: Int) { listed.append(UInt64(number)) }

    mutating func addRefresh(_ number: Int, due: Double) {
        refreshes.append((UInt32(number), due))
    }

    func hasDue(at now: Double) -> Bool { nextListed < listed.count || hasDueRefresh(at: now) }

    private func hasDueRefresh(at now: Double) -> Bool {
        nextRefresh < refreshes.count && refreshes[nextRefresh].due <= now
    }

    mutating func popListed() -> Int? {
        guard nextListed < listed.count else { return nil }
        let number = Int(listed[nextListed] & 0xFFFF_FFFF)
        nextListed += 1
        if nextListed == listed.count { (listed, nextListed) = ([], 0) }
        return number
    }

    mutating func popRefresh(at now: Double) -> Int? {
        guard hasDueRefresh(at: now) else { return nil }
        let number = Int(refreshes[nextRefresh].number)
        nextRefresh += 1
        if nextRefresh * 2 > refreshes.count {
            refreshes.removeFirst(nextRefresh)
            nextRefresh = 0
        }
        return number
    }
}
