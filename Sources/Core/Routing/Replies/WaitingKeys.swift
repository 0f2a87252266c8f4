// Tracks the keys with pending commands on a connection, so that later commands do not overtake
// them.
internal import Primitives

/// An approximate set of the keys that have pending commands on one connection.
///
/// Each key is represented by a few bits of its hash. A false positive only makes a command wait
/// unnecessarily.
struct WaitingKeys {
    /// A bit for each key with a pending command; all bits are cleared when nothing is pending.
    private var waiting = InlineArray<4, UInt64>(repeating: 0)
    /// A bit for each key that has a pending write, or a read that is queued behind a write.
    ///
    /// Later reads must not overtake such a command. Most connections have none.
    private var ordered = InlineArray<4, UInt64>(repeating: 0)
    private var hasOrdered = false
    /// True while the keys of a multi-key command are being gathered.
    ///
    /// The set must not be cleared during that time, because those keys have yet to be sent.
    private(set) var isInLine = false
    /// The key of the oldest pending command, if it was sent on an idle connection.
    ///
    /// `isFollowed` is true once another command on that key has been sent.
    private var first: (hash: KeyHash, isFollowed: Bool) = (KeyHash(value: 0), false)

    /// The connection's last request, whose reads alone may wait for a fill.
    var request = ClientRequest()
    /// The read that is paused to share a fetch, and the reply of a read that has been routed.
    var fetchWait: FetchWait?
    var sharedReply: SharedReply?

    /// The bits of the keys that have pending writes, and the reply slot of the latest write.
    private var written: (bits: UInt64, slot: Int) = (0, -1)
    /// The bits of `written` that more than one write has set.
    private var rewritten: UInt64 = 0

    /// Records a write of a backed-up key.
    mutating func noteWrite(_ hash: KeyHash, slot: Int) {
        rewritten |= written.bits & 1 &<< hash.value
        written = (written.bits | 1 &<< hash.value, max(written.slot, slot))
        markOrdered(hash)
    }

    /// Like ``isWritten(_:after:)``, for the slot of a write of that key.
    func isWrittenAgain(_ hash: KeyHash, after slot: Int) -> Bool {
        written.slot > slot && rewritten & 1 &<< hash.value != 0
    }

    /// Returns true if a backed-up key may have been written by a command after this reply slot.
    func isWritten(_ hash: KeyHash, after slot: Int) -> Bool {
        written.slot > slot && written.bits & 1 &<< hash.value != 0
    }

    /// Returns true if a command on this key may be pending.
    func mayWait(for hash: KeyHash) -> Bool {
        waiting[Int(hash.value & 3)] & 1 &<< (hash.value &>> 2) != 0
    }

    /// Records a pending command on a key.
    mutating func insert(_ hash: KeyHash) {
        waiting[Int(hash.value & 3)] |= 1 &<< (hash.value &>> 2)
        if first.hash == hash { first.isFollowed = true }
    }

    /// Returns true if a read of this key must stay in order behind a pending command.
    func isOrdered(_ hash: KeyHash) -> Bool {
        hasOrdered && ordered[Int(hash.value & 3)] & 1 &<< (hash.value &>> 2) != 0
    }

    /// Records a write, or a read that must stay in order behind a write.
    mutating func markOrdered(_ hash: KeyHash) {
        hasOrdered = true
        ordered[Int(hash.value & 3)] |= 1 &<< (hash.value &>> 2)
    }

    /// Records that the command being sent for this key is the only pending command.
    mutating func begin(_ hash: KeyHash) { first = (hash, false) }

    /// Returns true if the oldest pending command is on this key and a later command also uses it.
    func isFollowed(_ hash: KeyHash) -> Bool { first.isFollowed && first.hash == hash }

    /// Starts gathering the keys of a multi-key command.
    mutating func beginLine() { isInLine = true }

    /// Finishes gathering keys, and clears the set if `isIdle` says that nothing is pending.
    mutating func endLine(isIdle: Bool) {
        isInLine = false
        if isIdle { clear() }
    }

    /// Clears the set because nothing is pending, unless keys are being gathered.
    mutating func clear() {
        guard !isInLine else { return }
        waiting = InlineArray(repeating: 0)
        guard hasOrdered else { return }
        hasOrdered = false
        ordered = InlineArray(repeating: 0)
        written.bits = 0
        rewritten = 0
    }
}
