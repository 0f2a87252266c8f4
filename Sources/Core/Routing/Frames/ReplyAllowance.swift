// A node does not know the size of the values that it asks for, and must buffer all that arrives.
// So a read names the largest reply that its sender has room for. The owner returns a read whose
// reply is larger, and the sender asks again as its client makes room (`PostponedReads`).

/// The size limit of a read's reply, as a power of two in the top byte of the request's identifier.
enum ReplyAllowance {
    /// The bytes that a connection's pending keys share.
    ///
    /// This is more than ``ReplyQueue`` aims at, so that only unexpected sizes are refused.
    private static let sharedBytes = 6 << 20
    /// The smallest allowance, which covers a frame of batched reads with small replies.
    static let leastBytes = 128 << 10
    /// The size of the field in which a refusal gives the size of the reply.
    static let sizeBytes = 4
    private static let shift: UInt64 = 56

    /// Returns the identifier's bits for a request with `keys` of its connection's `pending` keys.
    @inline(__always)
    static func mark(keys: Int, of pending: Int) -> UInt64 {
        let bytes = max(leastBytes, sharedBytes &* keys / max(1, pending))
        return UInt64(truncatingIfNeeded: Int.bitWidth &- (bytes &- 1).leadingZeroBitCount)
            &<< shift
    }

    /// Returns the request number in a frame's identifier.
    @inline(__always)
    static func number(in identifier: UInt64) -> UInt64 { identifier & (1 &<< shift &- 1) }

    /// Returns true if a reply of this size is more than its request allows.
    @inline(__always)
    static func isExceeded(by bytes: Int, in identifier: UInt64) -> Bool {
        bytes > leastBytes && identifier >> shift != 0 && (bytes - 1) >> (identifier >> shift) != 0
    }
}

extension Responder {
    /// Returns the bits that limit a request's reply, or 0 if it could not be sent again.
    @inline(__always)
    func allowance(for request: borrowing PendingRequest) -> UInt64 {
        guard request.isUnordered, !request.isToHolder,
            let queue = replies.connections.find(request.connection)
        else { return 0 }
        return ReplyAllowance.mark(keys: Int(request.keyCount), of: queue.pointee.waitingCount)
    }
}
