// Message passing between the threads of a node.
internal import CLinux
internal import Glibc
internal import Synchronization

/// An eventfd that wakes a thread blocked in epoll or in ``wait()``.
package final class Wakeup: Sendable {
    /// The eventfd, which is readable from the first ``ring()`` until ``wait()``.
    package let descriptor: Int32

    /// Creates a nonblocking eventfd if `isPolled` is true, and a blocking one otherwise.
    ///
    /// With `countsRings` it acts as a semaphore: each ``ring()`` releases one ``wait()``.
    package init(isPolled: Bool, countsRings: Bool = false) throws(NodeError) {
        var flags = Int32(EFD_CLOEXEC)
        if isPolled { flags |= Int32(EFD_NONBLOCK) }
        if countsRings { flags |= Int32(EFD_SEMAPHORE) }
        descriptor = eventfd(0, flags)
        guard descriptor >= 0 else { throw .system(call: "eventfd", code: errno) }
    }

    deinit { close(descriptor) }

    package func ring() {
        var one: UInt64 = 1
        _ = write(descriptor, &one, 8)
    }

    /// Consumes pending wakeups; if the descriptor is not polled, blocks until there is one.
    package func wait() {
        var count: UInt64 = 0
        _ = read(descriptor, &count, 8)
    }
}

/// A first-in, first-out message queue for one thread.
package final class Mailbox<Message: Sendable>: Sendable {
    private let messages = Mutex<[Message]>([])
    /// Signals the receiving thread while messages are waiting.
    package let wakeup: Wakeup

    /// Creates a mailbox for a thread that polls the ``wakeup`` descriptor or, if `isPolled` is
    /// false, blocks in ``takeAll()``.
    package init(isPolled: Bool = true) throws(NodeError) {
        wakeup = try Wakeup(isPolled: isPolled)
    }

    /// Appends a message if `admits` returns true.
    ///
    /// `admits` runs under the lock and may also remove queued messages.
    ///
    /// - Returns: True if the message was queued.
    @discardableResult
    package func post(_ message: Message, if admits: (inout [Message]) -> Bool) -> Bool {
        let isTaken = messages.withLock { waiting in
            guard admits(&waiting) else { return false }
            waiting.append(message)
            return true
        }
        if isTaken { wakeup.ring() }
        return isTaken
    }

    /// Removes and returns all queued messages.
    package func takeAll() -> [Message] {
        wakeup.wait()
        return messages.withLock { waiting in
            defer { waiting = [] }
            return waiting
        }
    }
}
