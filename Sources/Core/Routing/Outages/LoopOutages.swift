// Tells which keys an event loop must withhold from its clients after an outage.
//
// 1. While any loop of this node owes a key's delete, reads of it miss and writes to it wait.
// 2. Until a new process may answer its clients (`ServeLease.isReopening`), that covers all keys.
internal import Primitives

/// One event loop's view of the keys that outages keep it from serving.
struct LoopOutages {
    /// The keys that were found to be owed during this event loop iteration.
    ///
    /// They stay owed until the next iteration, even if another loop delivers the delete meanwhile.
    /// Otherwise a client's command could overtake its previous one, which is waiting.
    private final class OwedKeys {
        var hashes: Set<KeyHash> = []
    }

    private let host: any RouterHost
    var returnWait = ReturnWait()
    /// The loop's copy of the slots of the node's ``GroupBounds``; nil if its address has no bound.
    var groupBounds: UnsafeMutablePointer<UInt64>?
    private let seen = OwedKeys()
    /// True if the node owed any delete, or was reopening, when the event loop last read its clock.
    private var isOwing = false
    private(set) var isReopening = false

    init(_ host: any RouterHost) { self.host = host }

    /// Returns true if commands on a key must wait for an owed delete.
    @inline(__always)
    func owes(_ key: UnsafeRawBufferPointer, _ hash: KeyHash) -> Bool {
        isOwing && (isReopening || Self.isInLedger(key, hash, seen, host))
    }

    // An instance method would make every caller copy the whole struct, even if nothing is owed.
    @inline(never)
    private static func isInLedger(
        _ key: UnsafeRawBufferPointer, _ hash: KeyHash, _ seen: OwedKeys, _ host: any RouterHost
    ) -> Bool {
        if seen.hashes.contains(hash) { return true }
        guard host.useOutageLedger({ $0.contains(hash) || $0.flushes.covers(key) }) else {
            return false
        }
        seen.hashes.insert(hash)
        return true
    }

    /// Checks for owed deletes; call this after commands are received and before they are placed.
    mutating func begin(isReopening: Bool) {
        if isOwing { seen.hashes = [] }
        self.isReopening = isReopening
        isOwing = isReopening || host.owesDeletes
    }
}
