// A multi-key reply that is too large to buffer leaves in pieces, as they arrive.

/// The reply to a retrieval of which some keys are requested one by one.
///
/// It has a piece for each remote key and for each run of local hits, in the client's order.
final class SplitReply {
    /// The ``PendingRequest/part`` of the request for the first piece; lower ones are the owners'.
    static let firstPart = ClusterRouter.gatheredLimit

    /// The pieces, which are nil until they arrive and empty once they have left.
    private var pieces: [[UInt8]?]
    /// The original requests, if the keys have several owners.
    private let merge: HitMerge?
    /// The index of the first piece that has not arrived.
    private(set) var firstMissing = 0
    /// The number of bytes buffered.
    private(set) var keptBytes = 0

    /// Creates the reply to keys that have one owner.
    init(keyCount: Int) {
        pieces = Array(repeating: nil, count: keyCount)
        merge = nil
    }

    /// Takes over a reply from several nodes, with the hits that have arrived.
    init(_ merge: HitMerge) {
        pieces = Array(repeating: nil, count: merge.pieceCount)
        self.merge = merge
        merge.takePieces { store($1, at: $0) }
    }

    var isComplete: Bool { firstMissing == pieces.count }

    /// Returns the indices of the pieces that an original request covers.
    func places(of part: Int) -> [Int] { merge?.places(of: part) ?? Array(pieces.indices) }

    /// Adds the reply to the request for one piece, or to an original request.
    func complete(_ part: Int, _ hits: UnsafeRawBufferPointer) {
        guard part < Self.firstPart else { return store(hits, at: part - Self.firstPart) }
        merge?.split(part, hits) { store($1, at: $0) }
    }

    private func store(_ hit: UnsafeRawBufferPointer, at place: Int) {
        precondition(pieces[place] == nil, "piece \(place) has arrived twice")
        pieces[place] = Array(hit)
        keptBytes += hit.count
        while !isComplete, pieces[firstMissing] != nil { firstMissing += 1 }
    }

    /// Moves the pieces before the first missing one to `output`.
    func takeArrived(into output: inout [UInt8]) {
        for place in 0..<firstMissing {
            guard let piece = exchange(&pieces[place], with: []) else { continue }
            output += piece
            keptBytes -= piece.count
        }
    }
}
