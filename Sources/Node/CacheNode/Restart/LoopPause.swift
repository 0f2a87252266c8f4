// Stops all event loops for a moment, so that another thread may use the shards.
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// One pause of all event loops.
///
/// A loop waits while it reads its mailbox, where it holds no lock and no call uses item memory.
final class LoopPause: Sendable {
    /// The longest wait for a loop; the others serve nothing in the meantime.
    private static let timeout: Duration = .seconds(1)

    private let arrived = Atomic<Int>(0)
    /// Held by the pausing thread for the whole pause.
    private let lock = Mutex<Void>(())

    /// Blocks an event loop until the pause is over.
    func wait() {
        arrived.wrappingAdd(1, ordering: .releasing)
        lock.withLock { _ in }
    }

    /// Runs `body` while all loops wait; returns nil if one of them does not respond.
    static func run<Result: Sendable>(_ shared: NodeShared, _ body: () -> Result) -> Result? {
        let (pause, end) = (LoopPause(), shared.clock.now.advanced(by: timeout))
        return pause.lock.withLock { _ in
            for inbox in shared.inboxes { inbox.post(.restart(.pause(pause))) }
            while pause.arrived.load(ordering: .acquiring) < shared.inboxes.count {
                guard shared.clock.now < end else { return nil }
                usleep(50)
            }
            return body()
        }
    }
}
