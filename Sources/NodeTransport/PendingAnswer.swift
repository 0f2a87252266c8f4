// How one thread answers another that does not wait: an event loop, or the pages for operators.
package import Synchronization

/// A question for another thread, and its answer once it is there.
package final class PendingAnswer<Question: Sendable, Answer: Sendable>: Sendable {
    package let question: Question
    /// The loop that is rung when the answer is there; nil where nobody waits, or `then` is told.
    package let loop: Int?
    private let then: (@Sendable (Answer) -> Void)?
    private let answer = Mutex<Answer?>(nil)
    /// Its number for the thread that answers; 0 until that has given one.
    package let ticket = Atomic<UInt64>(0)

    package init(_ question: Question, loop: Int?) {
        self.question = question
        self.loop = loop
        then = nil
    }

    /// A question whose answer `then` is given, on the thread that answers.
    package init(_ question: Question, then: @escaping @Sendable (Answer) -> Void) {
        self.question = question
        self.then = then
        loop = nil
    }

    /// Leaves the answer for whoever has asked.
    package func complete(_ answer: Answer) {
        if let then { return then(answer) }
        self.answer.withLock { $0 = answer }
    }

    /// The answer, once; nil where it has not come yet.
    package func take() -> Answer? { answer.withLock { $0.take() } }
}
