// The owner's side of forwarding: a request of another node, from its frame to the frame that
// answers it.
internal import DataPlane
internal import Placement
internal import Primitives

/// A request of another node that is being executed.
///
/// The frame of its answer is begun before, and ended behind what its commands have composed. One
/// that turns out not to be executed is taken back, and the request goes back to its sender, who
/// may send it to somebody else.
public struct ServedRequest: Sendable {
    /// The longest reply to reads that went together: each of them is short, by what was seen of
    /// others, and together they must not come near what a frame may have.
    private static let joinedReplyBytes = 64 << 20

    /// The number by which its sender knows it.
    let identifier: UInt64
    /// The time at which it is void.
    let deadline: Instant
    /// True if it is of reads that wait for nothing.
    let isUnordered: Bool
    /// True if its sender has given it up since the turn began: nothing more of it is executed.
    public let isOverdue: Bool
    /// The reason why it is not executed, once there is one.
    var refusal: ServeGate.Refusal?
    /// True if it waits for copies to end: it is answered when that is over.
    var isDeferred = false
    /// True if its client changes keys too fast that go to another node: the answer is delayed.
    var isSlowed = false
    /// The place of its answer in the reply's bytes, and what had been composed before.
    let start: Int
    private let composed: Int

    /// Begins the answer to a request.
    ///
    /// - Parameters:
    ///   - identifier: The number by which its sender knows it.
    ///   - deadline: The time at which it is void.
    ///   - isUnordered: True if it is of reads that wait for nothing.
    ///   - isOverdue: True if its sender has given it up already.
    ///   - epoch: The epoch of this node's table.
    ///   - now: This node's clock when the turn began.
    ///   - reply: Receives the frame.
    init(
        _ identifier: UInt64, deadline: Instant, isUnordered: Bool, isOverdue: Bool,
        epoch: UInt64, at now: Instant, into reply: inout ReplyBuffer
    ) {
        self.identifier = identifier
        self.deadline = deadline
        self.isUnordered = isUnordered
        self.isOverdue = isOverdue
        start = reply.bytes.count
        composed = reply.count
        PeerFrame(
            .reply, payloadCount: 0, identifier: identifier, epoch: epoch, deadline: now
        ).encode(into: &reply.bytes)
    }

    /// Ends the answer: its length is known now.
    ///
    /// - Parameters:
    ///   - text: The request, which goes back to its sender if it was not executed.
    ///   - epoch: The epoch of this node's table.
    ///   - now: This node's clock when the turn began.
    ///   - reply: Holds the frame.
    /// - Returns: Values that are not sent after all: the caller gives their pins back.
    consuming func finish(
        _ text: UnsafeRawBufferPointer, epoch: UInt64, at now: Instant,
        into reply: inout ReplyBuffer
    ) -> [Splice] {
        if isDeferred { return reply.truncate(to: start) }
        let count = reply.count - composed - PeerFrame.headerBytes
        if let refusal = refusal ?? Self.objection(to: count, text, isUnordered: isUnordered) {
            let pins = reply.truncate(to: start)
            Self.refuse(identifier, refusal, text, epoch: epoch, at: now, into: &reply.bytes)
            return pins
        }
        reply.bytes.overwrite(UInt32(truncatingIfNeeded: count), at: start)
        return []
    }

    /// Returns the reason why a reply of that length is not sent, if there is one.
    private static func objection(
        to count: Int, _ text: UnsafeRawBufferPointer, isUnordered: Bool
    ) -> ServeGate.Refusal? {
        guard count > joinedReplyBytes else { return nil }
        // Reads that went together are each sent again.
        if isUnordered && text.dropLast().contains(UInt8(ascii: "\n")) { return .moved }
        return count > ReplyOrder.replyLimit ? .withheld : nil
    }

    /// Appends the refusal of a request, with the request itself behind the reason.
    static func refuse(
        _ identifier: UInt64, _ reason: ServeGate.Refusal, _ text: UnsafeRawBufferPointer,
        epoch: UInt64, at now: Instant, into output: inout ByteWriter
    ) {
        PeerFrame(
            .notExecuted, payloadCount: 1 + text.count, identifier: identifier, epoch: epoch,
            deadline: now
        ).encode(into: &output)
        output.append(reason.rawValue)
        output.append(unsafe: text)
    }
}

extension PeerFrame {
    /// The part of a node that a frame is for.
    public enum Purpose: Sendable {
        /// A command of a client.
        case request
        /// A command whose value is larger than this node stores: its line is answered, the rest is
        /// swallowed.
        case largeRequest
        /// A message about copies or hand-offs.
        case message
    }

    /// Judges a frame that another node has sent unasked.
    ///
    /// - Parameters:
    ///   - requestLimit: Bytes that a command may have here.
    ///   - handOffLimit: Bytes that a message of a hand-off may have: its source may allow larger
    ///     items, and one that this node does not store is a miss, but it has to be told of.
    /// - Returns: The part of this node that it is for.
    /// - Throws: ``PeerFrameError/unexpected(payloadCount:)`` for what no node sends.
    public func purpose(
        requestLimit: Int, handOffLimit: Int
    ) throws(PeerFrameError) -> Purpose {
        switch kind {
        case .request, .unorderedRead:
            return payloadCount > requestLimit ? .largeRequest : .request
        case .coherence where payloadCount <= requestLimit: return .message
        case .handOff where payloadCount <= handOffLimit: return .message
        default: throw .unexpected(payloadCount: payloadCount)
        }
    }
}
