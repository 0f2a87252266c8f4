// Gives all threads of a node access to its owed deletes.
internal import NodeTransport
package import Routing
internal import Synchronization

/// A node's ``OutageLedger``, with a flag that event loops can check without taking the lock.
package final class SharedOutages: Sendable {
    private let ledger = Mutex(OutageLedger())
    private let isOwing = Atomic<Bool>(false)
    /// Nil if the node has no directory.
    package let files: OwedDeletesFiles?

    init(directory: String?) {
        files = directory.map { OwedDeletesFiles(in: $0) }
        guard UnsafeSwitches.active.contains(.hasSmallLedger) else { return }
        use { $0.bytesLimit = 16 * (OutageLedger.overheadBytes + 16) }
    }

    /// True if any delete is owed.
    package var owesDeletes: Bool { isOwing.load(ordering: .acquiring) }

    /// Calls `body` with exclusive access to the ledger.
    package func use<Result: Sendable>(_ body: (inout OutageLedger) -> Result) -> Result {
        ledger.withLock { ledger in
            defer { isOwing.store(ledger.count > 0, ordering: .releasing) }
            return body(&ledger)
        }
    }
}
