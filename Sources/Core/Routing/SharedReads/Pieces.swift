// A very large value travels in pieces, so that the replies for other keys can pass between them.
//
// Each piece is a range of the reply to the same read. The pieces belong to one value, because the
// first came with the grant of a copy: the owner changes the key only after it has cancelled that
// copy, or after its read lease has ended. The near node checks both at the last piece.
internal import Coherence
internal import DataPlane
internal import Primitives
internal import Storage

/// The part of a shared fetch's reply that has arrived.
struct Pieces {
    /// The size of a piece, which an owner never exceeds and a link of 1 Gbit/s carries in 4 ms.
    static let usualBytes = 512 << 10
    /// The most fetches of one loop that collect pieces; further values arrive whole.
    static let limit = 4
    /// The most bytes of a reply that are not its value.
    private static let framingBytes = 512

    /// The owner's answer to the request for a copy, which the last piece completes.
    let grant: NearGrant
    private(set) var bytes: [UInt8] = []

    init(_ grant: NearGrant) {
        self.grant = grant
        bytes.reserveCapacity(min(grant.valueCount, ReplyOrder.replyLimit) + Self.framingBytes)
    }

    /// Adds a piece, and returns true if another one follows.
    mutating func add(_ piece: UnsafeRawBufferPointer, of size: Int) -> Bool {
        bytes.append(contentsOf: piece)
        return piece.count == size && bytes.count - Self.framingBytes <= grant.valueCount
    }
}

extension ClusterRouter {
    /// Cuts the reply that begins at `start` down to a piece, if it is longer than that.
    @inline(never)
    func cut(_ reply: inout ReplyBuffer, from start: Int, to piece: ReplyPiece) {
        let text = reply.flat(from: start, skipping: piece.start, limit: piece.count)
        host.unpin(reply.truncate(to: start))
        reply.bytes.append(text.span.bytes)
    }
}

extension ReplyBuffer {
    /// Returns at most `limit` bytes of what follows `start`, without the first `skipped` of them.
    fileprivate func flat(from start: Int, skipping skipped: Int, limit: Int) -> [UInt8] {
        var (flat, skip, position): ([UInt8], Int, Int) = ([], skipped, start)
        func add(_ part: Slice<UnsafeRawBufferPointer>) {
            let wanted = part.dropFirst(skip).prefix(limit - flat.count)
            flat.append(contentsOf: UnsafeRawBufferPointer(rebasing: wanted))
            skip = max(0, skip - part.count)
        }
        for splice in splices where splice.offset > start {
            add(bytes.unsafeBytes[position..<splice.offset])
            add(splice.value.bytes[...])
            position = splice.offset
        }
        add(bytes.unsafeBytes[position...])
        return flat
    }
}
