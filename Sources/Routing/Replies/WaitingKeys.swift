// Which keys a connection waits for something of: what comes behind must not overtake it.
internal import Primitives

/// The keys with commands of one connection under way, told apart by a few bits of their hashes.
///
/// Now and then it takes a key for another one: a command then keeps its place although it need
/// not.
struct WaitingKeys {
    /// A bit for each key that something is waited for; all clear when nothing is.
    private var waiting = InlineArray<4, UInt64>(repeating: 0)
    /// A bit for each key with a command under way that may have to wait at its owner.
    ///
    /// A read behind it must not overtake it. Most connections have none.
    private var ordered = InlineArray<4, UInt64>(repeating: 0)
    private var hasOrdered = false
    /// True while keys are noted that will be asked for at the end of their line: until then they
    /// are not forgotten, although nothing may be waited for yet, or any more.
    private(set) var isInLine = false
    /// True if that line's reads are unordered: no key was ordered when it began.
    private(set) var isLineUnordered = false
    /// The key of what was asked when nothing else was waited for, and whether more of that key
    /// came behind it.
    private var first: (hash: KeyHash, isFollowed: Bool) = (KeyHash(value: 0), false)

    /// Returns true if something of a key may be waited for.
    func mayWait(for hash: KeyHash) -> Bool {
        waiting[Int(hash.value & 3)] & 1 &<< (hash.value &>> 2) != 0
    }

    /// Notes that something of a key will be waited for.
    mutating func note(_ hash: KeyHash) {
        waiting[Int(hash.value & 3)] |= 1 &<< (hash.value &>> 2)
        if first.hash == hash { first.isFollowed = true }
    }

    /// Returns true if a read of this key has to keep its place behind something else.
    func isOrdered(_ hash: KeyHash) -> Bool {
        hasOrdered && ordered[Int(hash.value & 3)] & 1 &<< (hash.value &>> 2) != 0
    }

    /// Notes a change, or a read that has to keep its place behind one.
    mutating func markOrdered(_ hash: KeyHash) {
        hasOrdered = true
        ordered[Int(hash.value & 3)] |= 1 &<< (hash.value &>> 2)
    }

    /// Notes that what is asked now, of this key, comes alone.
    mutating func begin(_ hash: KeyHash) { first = (hash, false) }

    /// Returns true if what came alone was of this key, and something else of it came behind.
    func isFollowed(_ hash: KeyHash) -> Bool { first.isFollowed && first.hash == hash }

    /// Begins a line whose keys are asked for at its end.
    mutating func beginLine() {
        if !isInLine { isLineUnordered = !hasOrdered }
        isInLine = true
    }

    /// Ends that line; nothing may be waited for if `isIdle` says so.
    mutating func endLine(isIdle: Bool) {
        isInLine = false
        if isIdle { forget() }
    }

    /// Forgets all keys, as nothing is waited for; not in the middle of a line.
    mutating func forget() {
        guard !isInLine else { return }
        waiting = InlineArray(repeating: 0)
        guard hasOrdered else { return }
        hasOrdered = false
        ordered = InlineArray(repeating: 0)
    }
}
