// The hits of a retrieval whose keys lie on several nodes, in the order of its keys.
//
// memcached answers `get a b c` in that order, and some clients walk along their list of keys with
// the answer: hits in another order would give them the values of other keys. Each owner answers
// its own keys in order, so that merging their answers takes one pass.

/// The order in which the keys of a line were gathered: runs of neighbours that one node answers.
struct GatheredOrder: ~Copyable {
    /// Neighbouring keys with one source.
    struct Run {
        /// The part of the line that was sent to their owner; ``ownHits`` for this node.
        var part: Int
        /// The number of keys; for this node, the number of bytes its hits have.
        var count: Int
    }

    /// The part of a run that this node has answered itself.
    static let ownHits = -1
    /// The keys gathered at worst: one of each owner, and hits of this node around them.
    private static let limit = 2 * ClusterRouter.gatheredLimit + 1

    private let space = UnsafeMutablePointer<Run>.allocate(capacity: limit)
    private var count = 0
    /// The end of the replies composed for the line's client when its first key was gathered.
    private(set) var start = 0
    private var end = 0
    /// The number of owners that are asked, and that of their keys.
    private(set) var partCount = 0
    private(set) var keyCount = 0

    deinit { space.deallocate() }

    var runs: UnsafeBufferPointer<Run> { UnsafeBufferPointer(start: space, count: count) }

    /// True if the owners' answers have to be merged: a line's only part is in order.
    var isMixed: Bool { count > 1 }

    /// Begins with the first key that another node owns.
    mutating func begin(at composed: Int) {
        (count, partCount, keyCount) = (0, 0, 0)
        start = composed
        end = composed
    }

    /// The number of a further part.
    mutating func addPart() -> Int {
        partCount &+= 1
        return partCount &- 1
    }

    /// Notes the next key of a part, after this node's hits in front of it.
    mutating func add(_ part: Int, at composed: Int) {
        if composed != end { addOwnHits(upTo: composed) }
        keyCount &+= 1
        if count > 0 && space[count &- 1].part == part {
            space[count &- 1].count &+= 1
        } else {
            append(Run(part: part, count: 1))
        }
    }

    /// Notes what this node has answered since the last run.
    mutating func addOwnHits(upTo composed: Int) {
        guard composed > end else { return }
        append(Run(part: Self.ownHits, count: composed &- end))
        end = composed
    }

    private mutating func append(_ run: Run) {
        precondition(count < Self.limit, "more runs than a batch has keys")
        (space + count).initialize(to: run)
        count &+= 1
    }
}

/// Puts the answers of a line's owners together once all are there.
///
/// It holds what comes early; ``ReplyQueue`` counts that among the client's bytes.
final class HitMerge {
    private struct Part {
        /// The offset of its keys in ``keys``.
        var keys = 0
        /// Its answer, in ``kept``; empty where it has failed or is the last one to come.
        var hits = 0..<0
    }

    /// Parts that have not been answered.
    @exclusivity(unchecked) private var missing = 0
    private let runs: [GatheredOrder.Run]
    @exclusivity(unchecked) private var parts: [Part]
    /// The keys that the owners were asked for, with a space before each.
    @exclusivity(unchecked) private var keys: [UInt8] = []
    /// Spaces behind the last key: as many bytes as are read at once.
    static let padding = 8
    /// This node's own hits, and the answers that have come.
    @exclusivity(unchecked) private var kept: [UInt8]

    /// The number of bytes it holds.
    var keptBytes: Int { kept.count }

    /// Creates a merge of `order`, whose owners are added by ``ask(_:_:)``.
    init(_ order: borrowing GatheredOrder, ownHits: [UInt8]) {
        runs = Array(order.runs)
        kept = ownHits
        parts = Array(repeating: Part(), count: order.partCount)
    }

    /// Notes the keys that the owner of a part is asked for.
    func ask(_ part: Int, _ asked: UnsafeRawBufferPointer) {
        parts[part].keys = keys.count
        keys.append(contentsOf: asked)
        missing += 1
    }

    /// Keeps the hits of a part; true where they were the last, and are to be given to
    /// ``compose(_:_:into:)``.
    func complete(_ part: Int, _ hits: UnsafeRawBufferPointer) -> Bool {
        missing -= 1
        guard missing > 0 else { return true }
        let start = kept.count
        kept.append(contentsOf: hits)
        parts[part].hits = start..<kept.count
        return false
    }

    /// Appends all hits in the order of the keys.
    ///
    /// - Parameters:
    ///   - last: The part that was answered last.
    ///   - hits: Its hits, which are not kept.
    ///   - output: Receives the hits.
    func compose(_ last: Int, _ hits: UnsafeRawBufferPointer, into output: inout [UInt8]) {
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
        var (used, own) = (0, 0)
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
