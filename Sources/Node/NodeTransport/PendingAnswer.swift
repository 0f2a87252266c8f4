// Asynchronous replies to a thread that must not block, such as an event loop or the admin server.
package import Synchronization

/// A request to another thread, with a slot for its reply.
package final class PendingAnswer<Question: Sendable, Answer: Sendable>: Sendable {
    package let question: Question
    /// The event loop to wake when the reply is ready, or nil if no loop is waiting.
    package let loop: Int?
    private let then: (@Sendable (Answer) -> Void)?
    private let answer = Mutex<Answer?>(nil)
    /// The ID that the replying thread assigned to this request, or 0 until it has assigned one.
    package let ticket = Atomic<UInt64>(0)

    package init(_ question: Question, loop: Int?) {
        self.question = question
        self.loop = loop
        then = nil
    }

    /// Creates a request whose reply is passed to `then`, on the replying thread.
    package init(_ question: Question, then: @escaping @Sendable (Answer) -> Void) {
        self.question = question
        self.then = then
        loop = nil
    }

    /// Delivers the reply to the requester.
    package func complete(_ answer: Answer) {
        if let then { return then(answer) }
        self.answer.withLock { $0 = answer }
    }

    /// Removes and returns the reply, or returns nil if it has not arrived.
    package func take() -> Answer? { answer.withLock { $0.take() } }
}
