internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Primitives

/// An answer that a client waits for, as a value.
protocol ClientAnswer: Sendable {
    /// The whole reply.
    var text: String { get }
    /// True if the request was carried out.
    var isSuccess: Bool { get }
}

extension ControlAnswer: ClientAnswer {}

/// Waits for another thread's answer; the connection's further commands wait, too.
struct AnswerStream<Question: Sendable, Answer: ClientAnswer>: ReplyStream {
    let request: PendingAnswer<Question, Answer>
    /// The answer, once it has come.
    private(set) var answer: Answer?
    /// True if the client wants no answer.
    var isSilent = false
    /// The client's reply where it is done; nil for the answer itself.
    var success: [UInt8]?
    /// The next question for the control thread, to be asked when all that the client sent earlier
    /// is done.
    var question: ControlRequest?
    /// The binary request that is answered; nil for a line of text.
    var head: BinaryHead?

    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        if let question = question.take() {
            guard shared.cluster?.post(.request(question)) == true else {
                question.question.giveUp(in: shared.cluster)
                if isSilent { return .failed }
                if let head {
                    head.appendError(.busy, text: "too many requests under way", to: &reply)
                    return .ended
                }
                reply.append("SERVER_ERROR too many requests under way\r\n")
                return .ended
            }
        }
        answer = request.take()
        guard let answer else { return .waiting }
        // Who wants no answer is told of a failure by the end of the connection.
        if isSilent { return answer.isSuccess ? .ended : .failed }
        if let head {
            head.append(answer, to: &reply)
        } else if answer.isSuccess, let success {
            reply.append(success.span.bytes)
        } else {
            reply.append(text: answer.text)
        }
        return .ended
    }

    /// A client that hangs up wanted it done all the same.
    func abandon(_ shared: NodeShared) {
        guard let question, shared.cluster?.post(.request(question)) != true else { return }
        question.question.giveUp(in: shared.cluster)
    }

    func cancel(_ shared: NodeShared) { question?.question.giveUp(in: shared.cluster) }
}
