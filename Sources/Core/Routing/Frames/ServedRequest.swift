// The owner's side of forwarding, from receiving a request frame to sending its reply frame.
internal import DataPlane
internal import Placement
internal import Primitives

/// A request from another node that is being executed.
///
/// The reply's frame header is written first, and its length is filled in after the commands have
/// appended their output. If the request is refused, the output is discarded and the request is
/// returned to its sender, which may retry it elsewhere.
public struct ServedRequest: Sendable {
    /// The maximum size of the reply to a batch of reads.
    ///
    /// Senders batch reads only while replies are small, but a batch can still hit large values.
    /// This limit keeps its reply well below the maximum frame size.
    private static let joinedReplyBytes = 64 << 20

    /// The sender's request number.
    let identifier: UInt64
    /// The time after which the request must not be executed.
    let deadline: Instant
    /// True if the request contains only reads that never wait.
    let isUnordered: Bool
    /// True if the deadline passed during this event loop iteration, so the request must not run.
    ///
    /// The same goes for the rest of a request whose reply has grown too large.
    public private(set) var isOverdue: Bool
    /// The epoch before which the sender's address hides values.
    @usableFromInline var addressBound: UInt64 = 0
    /// The node that has sent the request.
    var sender = NodeID(0)
    /// The reason for refusing the request, if any.
    var refusal: ServeGate.Refusal?
    /// True if the request waits for an invalidation and is answered afterwards.
    var isDeferred = false
    /// True if a read has won a fill lease, so that its reply must not be discarded.
    var hasWonFill = false
    /// The sender's client.
    var caller = Caller.nobody
    /// True if the reply must end with advice about its misses.
    var hasAdvice = false
    /// True if only a piece of the reply is wanted.
    var isPiece = false
    /// The offset of the reply frame in the buffer's bytes.
    ///
    /// `composed` is the same position, but also counts earlier values that the buffer only
    /// references.
    let start: Int
    private let composed: Int

    /// Starts the reply to a request.
    ///
    /// - Parameters:
    ///   - identifier: The sender's request number.
    ///   - deadline: The time after which the request must not be executed.
    ///   - isUnordered: True if the request contains only reads that never wait.
    ///   - isOverdue: True if the deadline has already passed.
    ///   - epoch: The epoch of this node's routing table.
    ///   - now: This node's clock at the start of the event loop iteration.
    ///   - note: The answer to the request's note, if any.
    ///   - reply: Receives the frame.
    init(
        _ identifier: UInt64, deadline: Instant, isUnordered: Bool, isOverdue: Bool,
        epoch: UInt64, at now: Instant, note: [UInt8]? = nil, into reply: inout ReplyBuffer
    ) {
        self.identifier = identifier
        self.deadline = deadline
        self.isUnordered = isUnordered
        self.isOverdue = isOverdue
        // An empty reply would tell the sender that a quiet command had run.
        if isOverdue { refusal = .expired }
        start = reply.bytes.count
        composed = reply.count
        let header = PeerFrame(.reply, identifier: identifier, epoch: epoch, deadline: now)
        guard let note else {
            header.encode(into: &reply.bytes)
            return
        }
        header.encode(note: note, into: &reply.bytes)
    }

    /// Refuses the request before any of its commands has run.
    mutating func skip(as reason: ServeGate.Refusal) { (isOverdue, refusal) = (true, reason) }

    /// Refuses the rest of the request and returns true if too many bytes have been copied.
    mutating func endIfTooLarge(_ reply: borrowing ReplyBuffer) -> Bool {
        guard reply.bytes.count - start > Self.joinedReplyBytes else { return false }
        isOverdue = true
        refusal = .withheld
        return true
    }

    /// Completes the reply frame, or replaces it with a refusal.
    ///
    /// - Parameters:
    ///   - text: The request, which is returned to its sender if it was refused.
    ///   - epoch: The epoch of this node's routing table.
    ///   - now: This node's clock at the start of the event loop iteration.
    ///   - reply: Holds the frame.
    /// - Returns: True if the buffer still has the commands' replies; and the discarded splices,
    ///   whose pins the caller must release.
    @inline(__always)
    consuming func finish(
        _ text: UnsafeRawBufferPointer, epoch: UInt64, at now: Instant,
        into reply: inout ReplyBuffer
    ) -> (isAnswered: Bool, pins: [Splice]) {
        let count = reply.count - composed - PeerFrame.headerBytes
        if isDeferred || refusal != nil || count > ReplyAllowance.leastBytes,
            let pins = withdraw(count, text, epoch: epoch, at: now, from: &reply)
        {
            return (false, pins)
        }
        reply.bytes.overwrite(UInt32(truncatingIfNeeded: count), at: start)
        return (true, [])
    }

    /// Removes or refuses a reply of `count` bytes and returns its splices, unless it may be sent.
    @inline(never)
    private func withdraw(
        _ count: Int, _ text: UnsafeRawBufferPointer, epoch: UInt64, at now: Instant,
        from reply: inout ReplyBuffer
    ) -> [Splice]? {
        if isDeferred { return reply.truncate(to: start) }
        if isUnordered, ReplyAllowance.isExceeded(by: count, in: identifier), refusal == nil,
            !hasWonFill
        {
            let pins = reply.truncate(to: start)
            let details = withUnsafeBytes(of: UInt32(clamping: count).littleEndian) {
                Array($0) + text
            }
            details.withUnsafeBytes {
                Self.refuse(identifier, .tooLarge, $0, epoch: epoch, at: now, into: &reply.bytes)
            }
            return pins
        }
        guard let refusal = refusal ?? Self.objection(to: count, text, isUnordered: isUnordered)
        else { return nil }
        let pins = reply.truncate(to: start)
        Self.refuse(identifier, refusal, text, epoch: epoch, at: now, into: &reply.bytes)
        return pins
    }

    /// Returns a refusal if a reply of `count` bytes is too large to send.
    private static func objection(
        to count: Int, _ text: UnsafeRawBufferPointer, isUnordered: Bool
    ) -> ServeGate.Refusal? {
        guard count > joinedReplyBytes else { return nil }
        // Refuse an oversized batch as `moved`, so that the sender retries each read separately.
        if isUnordered && text.dropLast().contains(UInt8(ascii: "\n")) { return .moved }
        return count > ReplyOrder.replyLimit ? .withheld : nil
    }

    /// Appends a refusal frame, whose payload is the reason followed by the original request.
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
    /// The action to take for an incoming frame.
    public enum Purpose: Sendable {
        /// A client's command.
        case request
        /// A command whose value is too large for this node, so the value is discarded unparsed.
        case largeRequest
        /// A coherence, hand-off, backup or restart message.
        case message
    }

    /// Validates and classifies a frame on an incoming link.
    ///
    /// - Parameters:
    ///   - requestLimit: The maximum size of a command on this node.
    ///   - handOffLimit: The maximum size of a hand-off message. The source may allow larger items
    ///     than this node does. Such an item becomes a miss, but its message must still be read.
    /// - Returns: How to handle the frame.
    /// - Throws: ``PeerFrameError/unexpected(payloadCount:)`` if the kind or size is invalid.
    public func purpose(
        requestLimit: Int, handOffLimit: Int
    ) throws(PeerFrameError) -> Purpose {
        switch kind {
        case .request, .unorderedRead, .backupRead:
            return textCount > requestLimit ? .largeRequest : .request
        case .coherence where payloadCount <= requestLimit: return .message
        case .restart where payloadCount == 1, .table where payloadCount == 0,
            .reach where payloadCount == 0:
            return .message
        case .handOff where payloadCount <= handOffLimit,
            .backup where payloadCount <= handOffLimit:
            return .message
        default: throw .unexpected(payloadCount: payloadCount)
        }
    }
}
