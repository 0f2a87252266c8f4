// A client: one connection at a time, one batch of commands after the other.

/// A client and what it waits for.
struct ClusterClient {
    /// Clients of a run.
    static let count = 8
    /// One more does what drills ask for.
    static let driller = count
    /// A client rests between two batches, in nanoseconds: together they ask some 130 times a
    /// second.
    static let rest: ClosedRange<Int64> = 0...110_000_000
    /// After so long without an answer a client hangs up.
    static let patience: Int64 = 3_000_000_000
    /// Now and then it does so after this time: what it has asked for is still under way.
    static let haste: ClosedRange<Int64> = 1_000_000...600_000_000
    /// The way between a client and a node.
    static let delay: ClosedRange<Int64> = 50_000...400_000

    var connection: ClusterConnection?
    /// Rises with all that happens to it: an event meant for an earlier state is void.
    var sequence = 0
    /// The operations that it waits for, in order.
    var open: [ClusterOperation] = []
    /// The bytes of the next reply that have come.
    var input: [UInt8] = []
    /// The version it last saw of each key; 0 where it saw none.
    var versions: [UInt64]
    /// The token by which it may fill each key; 0 where it may not.
    var tokens: [UInt64]
    /// The key under which lock it writes, whether that is still its own or not.
    var right: FencedRight?
    /// Batches after which it goes to another node.
    var loyalty = 0
    var lastReply: ClusterReply?
}

// MARK: Replies

extension ClusterClient {
    /// Takes the next reply out of what has come, as a client library does: it knows only what it
    /// has asked, in which order.
    ///
    /// Returns the commands that are answered by it: quiet ones before, and all keys of a line; nil
    /// where it has not come in full.
    mutating func takeReply(
        _ keys: [[UInt8]]
    ) throws(Finding) -> [(ClusterOperation, [UInt8])]? {
        guard !input.isEmpty else { return nil }
        let quiet = open.prefix { $0.isQuiet }
        guard open.count > quiet.count else {
            throw Finding("replies come in order", "nobody asked: \(text(input))")
        }
        let asked = open[quiet.count]
        let count = 1 + asked.keysBehind
        var answers = quiet.map { ($0, [UInt8]()) }
        if asked.isRetrieval {
            guard let hits = try takeHits(open[quiet.count..<quiet.count + count], keys) else {
                return nil
            }
            answers += hits
        } else {
            guard let end = endOfReply(input[...]) else { return nil }
            answers.append((asked, Array(input[..<end])))
            input.removeSubrange(..<end)
        }
        open.removeFirst(quiet.count + count)
        return answers
    }

    private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

    /// The end of a line and, where it tells of one, of the value behind it.
    private func endOfReply(_ bytes: ArraySlice<UInt8>) -> Int? {
        guard let lineEnd = bytes.firstIndex(of: 10) else { return nil }
        let words = bytes[..<(lineEnd - 1)].split(separator: 32)
        let place = words.first?.elementsEqual("VALUE".utf8) == true ? 3 : 1
        let hasValue = words.first.map { $0.starts(with: "VA".utf8) } ?? false
        guard hasValue, words.count > place, let size = Int(text(Array(words[place]))) else {
            return lineEnd + 1
        }
        let end = lineEnd + 1 + size + 2
        return end <= bytes.endIndex ? end : nil
    }

    /// Takes the answer to a line of keys: hits in their order, then its end.
    private mutating func takeHits(
        _ asked: ArraySlice<ClusterOperation>, _ keys: [[UInt8]]
    ) throws(Finding) -> [(ClusterOperation, [UInt8])]? {
        let end = Array("END\r\n".utf8)
        var rest = input[...]
        var hits: [[UInt8]] = []
        while !rest.starts(with: end) {
            guard let next = endOfReply(rest) else { return nil }
            hits.append(Array(rest[..<next]))
            rest = rest[next...]
            guard hits.last?.starts(with: "VALUE ".utf8) == true else { break }
        }
        if rest.starts(with: end) { rest = rest.dropFirst(end.count) }
        var answers: [(ClusterOperation, [UInt8])] = []
        for (place, operation) in asked.enumerated() {
            let hit = hits.first ?? []
            let word = Array("VALUE ".utf8) + keys[operation.key] + [32]
            // Of a key that is asked for twice only one may have been found.
            let laterKeys = asked.dropFirst(place + 1).map(\.key)
            let isLater = laterKeys.contains(operation.key) && operation.before == nil
            guard hit.starts(with: word), !isLater else {
                answers.append((operation, end))
                continue
            }
            answers.append((operation, hit + end))
            hits.removeFirst()
        }
        // An error in place of the only key's hit.
        if asked.count == 1, let error = hits.popLast() { answers = [(answers[0].0, error)] }
        guard hits.isEmpty else {
            throw Finding(
                "replies come in order", "\(text(hits[0])) to \(asked.first?.brief ?? "")")
        }
        input = Array(rest)
        return answers
    }
}
