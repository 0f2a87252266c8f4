internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Primitives

/// An answer from another thread that a client is waiting for.
protocol ClientAnswer: Sendable {
    /// The whole reply.
    var text: String { get }
    /// True if the request was carried out.
    var isSuccess: Bool { get }
}

extension ControlAnswer: ClientAnswer {}

/// A stream that blocks a connection until another thread has answered.
struct AnswerStream<Question: Sendable, Answer: ClientAnswer>: ReplyStream {
    let request: PendingAnswer<Question, Answer>
    /// The other thread's answer; nil until it arrives.
    private(set) var answer: Answer?
    /// True if the command has `noreply`.
    var isSilent = false
    /// The reply to send on success; nil to send the answer's own text.
    var success: [UInt8]?
    /// A request to send to the control thread once the client's earlier commands have finished.
    var question: ControlRequest?
    /// The header of the binary request being answered; nil for a text command.
    var head: BinaryHead?

    var isQuiet: Bool { isSilent || head?.isQuiet == true }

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
        // Closing the connection is the only way to report a failed `noreply` command.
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

    /// Posts the pending request even though the client has disconnected.
    func abandon(_ shared: NodeShared) {
        guard let question, shared.cluster?.post(.request(question)) != true else { return }
        question.question.giveUp(in: shared.cluster)
    }

    func cancel(_ shared: NodeShared) { question?.question.giveUp(in: shared.cluster) }
}
