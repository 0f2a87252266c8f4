// Merges the hits of a retrieval whose keys are on several nodes, in the order of the keys.
//
// memcached answers `get a b c` in that order, and some clients rely on it: with hits in a
// different order they would return the values of the wrong keys. Each owner answers its own keys
// in order, so merging takes a single pass.

/// The order of a retrieval's keys, as runs of adjacent keys that the same node answers.
struct GatheredOrder: ~Copyable {
    /// Adjacent keys that one node answers.
    struct Run {
        /// The index of the request to the keys' owner, or ``ownHits`` for this node.
        var part: Int
        /// The number of keys in a remote run, or the size in bytes of the hits in a local run.
        var count: Int
    }

    /// The `part` of a run that this node answered itself.
    static let ownHits = -1
    /// The maximum number of runs, reached if local hits alternate with remote keys.
    private static let limit = 2 * ClusterRouter.gatheredLimit + 1

    private let space = UnsafeMutablePointer<Run>.allocate(capacity: limit)
    private var count = 0
    /// The size of the client's reply buffer when the first key was gathered.
    private(set) var start = 0
    private var end = 0
    /// The number of owners asked; `keyCount` is the total number of their keys.
    private(set) var partCount = 0
    private(set) var keyCount = 0

    deinit { space.deallocate() }

    var runs: UnsafeBufferPointer<Run> { UnsafeBufferPointer(start: space, count: count) }

    /// True if there are several runs, so the replies must be merged.
    var isMixed: Bool { count > 1 }

    /// Resets the order at a command's first remote key; `composed` is the reply's size so far.
    mutating func begin(at composed: Int) {
        count = 0
        partCount = 0
        keyCount = 0
        start = composed
        end = composed
    }

    /// Returns the index for a new request to another owner.
    mutating func addPart() -> Int {
        partCount &+= 1
        return partCount &- 1
    }

    /// Records that request `part` answers the next key, after first recording any new local hits.
    mutating func add(_ part: Int, at composed: Int) {
        if composed != end { addOwnHits(upTo: composed) }
        keyCount &+= 1
        if count > 0 && space[count &- 1].part == part {
            space[count &- 1].count &+= 1
        } else {
            append(Run(part: part, count: 1))
        }
    }

    /// Records the local hits appended since the last run.
    mutating func addOwnHits(upTo composed: Int) {
        guard composed > end else { return }
        append(Run(part: Self.ownHits, count: composed &- end))
        end = composed
    }

    private mutating func append(_ run: Run) {
        precondition(count < Self.limit, "the batch has too many runs of adjacent keys")
        (space + count).initialize(to: run)
        count &+= 1
    }
}

/// Merges the owners' replies to one retrieval once all have arrived.
///
/// It buffers the replies that arrive first, which ``ReplyQueue`` counts toward the client's limit.
final class HitMerge {
    private struct Part {
        /// The offset of the part's keys in ``keys``.
        var keys = 0
        /// The range of this owner's reply in ``kept``.
        ///
        /// It is empty if the request failed, or if this reply arrived last and so was not
        /// buffered.
        var hits = 0..<0
        var hasArrived = false
    }

    /// The number of owners that have not replied yet.
    @exclusivity(unchecked) private var missing = 0
    private let runs: [GatheredOrder.Run]
    @exclusivity(unchecked) private var parts: [Part]
    /// The keys requested from the owners, each preceded by a space.
    @exclusivity(unchecked) private var keys: [UInt8] = []
    /// The number of spaces after the last key, so that eight-byte loads stay in bounds.
    static let padding = 8
    /// The local hits, followed by the replies received so far.
    @exclusivity(unchecked) private var kept: [UInt8]

    /// The number of bytes buffered.
    var keptBytes: Int { kept.count }

    /// Prepares to merge hits in `order`; call ``ask(_:_:)`` to add each owner.
    init(_ order: borrowing GatheredOrder, ownHits: [UInt8], keyBytes: Int = 0) {
        runs = Array(order.runs)
        kept = ownHits
        parts = Array(repeating: Part(), count: order.partCount)
        keys.reserveCapacity(keyBytes + Self.padding)
    }

    /// Records the keys that were requested from one owner.
    func ask(_ part: Int, _ asked: UnsafeRawBufferPointer) {
        parts[part].keys = keys.count
        keys.append(contentsOf: asked)
        missing += 1
    }

    /// Adds one owner's hits, and returns true if that owner is the last to reply.
    ///
    /// The last owner's hits are not buffered, so the caller must pass them to
    /// ``compose(_:_:into:)``.
    func complete(_ part: Int, _ hits: UnsafeRawBufferPointer) -> Bool {
        missing -= 1
        guard missing > 0 else { return true }
        let start = kept.count
        kept.append(contentsOf: hits)
        parts[part].hits = start..<kept.count
        parts[part].hasArrived = true
        return false
    }

    /// Appends all hits in the order of the keys.
    ///
    /// - Parameters:
    ///   - last: The part that was answered last.
    ///   - hits: That part's hits, which were not buffered.
    ///   - output: Receives the hits.
    func compose(_ last: Int, _ hits: UnsafeRawBufferPointer, into output: inout [UInt8]) {
        // Appending nothing would write to the storage that all empty arrays share.
        guard kept.count + hits.count > 0 else { return }
        keys.append(contentsOf: repeatElement(UInt8(ascii: " "), count: Self.padding))
        output.append(addingCapacity: kept.count + hits.count) { span in
            span.withUnsafeMutableBufferPointer { target, count in
                guard let base = target.baseAddress else { return }
                count += write(last, hits, to: UnsafeMutableRawPointer(base + count))
            }
        }
    }

    private func write(
        _ last: Int, _ hits: UnsafeRawBufferPointer, to target: UnsafeMutableRawPointer
    ) -> Int {
        kept.withUnsafeBytes { kept in
            keys.withUnsafeBytes { keys in
                guard let first = keys.baseAddress else { return 0 }
                return withUnsafeTemporaryAllocation(
                    of: PeerReply.HitReader.self, capacity: parts.count
                ) {
                    for (number, part) in parts.enumerated() {
                        let answer =
                            number == last
                            ? hits : UnsafeRawBufferPointer(rebasing: kept[part.hits])
                        $0.initializeElement(
                            at: number, to: PeerReply.HitReader(first + part.keys, answer))
                    }
                    return write($0, kept, to: target)
                }
            }
        }
    }

    private func write(
        _ readers: UnsafeMutableBufferPointer<PeerReply.HitReader>, _ kept: UnsafeRawBufferPointer,
        to target: UnsafeMutableRawPointer
    ) -> Int {
        var used = 0
        var own = 0
        for run in runs {
            let bytes: UnsafeRawBufferPointer
            if run.part == GatheredOrder.ownHits {
                bytes = UnsafeRawBufferPointer(rebasing: kept[own..<own + run.count])
                own += run.count
            } else {
                bytes = readers[run.part].take(run.count)
            }
            guard let source = bytes.baseAddress else { continue }
            (target + used).copyMemory(from: source, byteCount: bytes.count)
            used += bytes.count
        }
        return used
    }
}

// MARK: Pieces

// A ``SplitReply`` has a piece for each remote key, and one for each run of local hits.

extension HitMerge {
    /// The part that supplies each piece.
    private var sources: [Int] {
        runs.flatMap {
            repeatElement($0.part, count: $0.part == GatheredOrder.ownHits ? 1 : $0.count)
        }
    }

    var pieceCount: Int { sources.count }

    /// Returns the indices of a part's pieces.
    func places(of part: Int) -> [Int] {
        sources.enumerated().filter { $0.element == part }.map(\.offset)
    }

    /// Passes each buffered piece to `store` with its index, and frees the buffer.
    func takePieces(_ store: (Int, UnsafeRawBufferPointer) -> Void) {
        keys.append(contentsOf: repeatElement(UInt8(ascii: " "), count: Self.padding))
        exchange(&kept, with: []).withUnsafeBytes { kept in
            var start = 0
            let own = runs.filter { $0.part == GatheredOrder.ownHits }
            for (place, run) in zip(places(of: GatheredOrder.ownHits), own) {
                store(place, UnsafeRawBufferPointer(rebasing: kept[start..<start + run.count]))
                start += run.count
            }
            for (number, part) in parts.enumerated() where part.hasArrived {
                split(number, UnsafeRawBufferPointer(rebasing: kept[part.hits]), store)
            }
        }
    }

    /// Passes each piece in a part's hits to `store`; call ``takePieces(_:)`` first.
    func split(
        _ part: Int, _ hits: UnsafeRawBufferPointer, _ store: (Int, UnsafeRawBufferPointer) -> Void
    ) {
        keys.withUnsafeBytes { keys in
            guard let first = keys.baseAddress else { return }
            var reader = PeerReply.HitReader(first + parts[part].keys, hits)
            for place in places(of: part) { store(place, reader.take(1)) }
        }
    }
}
