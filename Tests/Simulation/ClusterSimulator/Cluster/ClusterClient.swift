// A simulated client, which uses one connection and sends one batch of commands at a time.

import MemcacheProtocol

/// A client and its outstanding operations.
struct ClusterClient {
    /// The number of regular clients in a run.
    static let count = 8
    /// The index of an extra client that runs the drills' commands.
    static let driller = count
    /// The pause between a client's batches in nanoseconds, giving about 130 batches per second in
    /// total.
    static let rest: ClosedRange<Int64> = 0...110_000_000
    /// The time without an answer after which a client disconnects.
    static let patience: Int64 = 3_000_000_000
    /// A shorter timeout, used occasionally to disconnect while requests are still in flight.
    static let haste: ClosedRange<Int64> = 1_000_000...600_000_000
    /// The network delay between a client and a node.
    static let delay: ClosedRange<Int64> = 50_000...400_000

    var connection: ClusterConnection?
    /// Increases with every state change, which cancels events scheduled for an earlier state.
    var sequence = 0
    /// The outstanding operations, in order.
    var open: [ClusterOperation] = []
    /// The bytes received so far of the next reply.
    var input: [UInt8] = []
    /// The last version seen of each key; 0 if none.
    var versions: [UInt64]
    /// The fill lease token for each key; 0 if none.
    var tokens: [UInt64]
    /// The fill that the client sends next, because a read has missed.
    var fill: PlannedFill?
    /// The lock and token used for fenced writes, even if the lock has since been lost.
    var right: FencedRight?
    /// The number of batches left before the client switches to another node.
    var loyalty = 0
    var lastReply: ClusterReply?
}

// MARK: Replies

extension ClusterClient {
    /// Parses the next reply as a client library would, knowing only the order of its own requests.
    ///
    /// Returns the commands that the reply answers, including earlier quiet commands and all keys
    /// of a retrieval, or nil if the reply is incomplete.
    mutating func takeReply(
        _ keys: [[UInt8]]
    ) throws(Finding) -> [(ClusterOperation, [UInt8])]? {
        guard !input.isEmpty else { return nil }
        if open.first?.isBinary == true { return try takeResponse() }
        var quiet = open.prefix { $0.isQuiet }
        // With `q`, `md` still reports a miss, and `ms` a value that is not stored.
        let reports: [(String, ClusterOperation.Kind)] = [
            ("NF", .metaDelete), ("NS", .metaSet), ("EX", .fenced),
        ]
        for (code, kind) in reports where input.starts(with: code.utf8) {
            quiet = quiet.prefix { $0.kind != kind }
        }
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

    /// Parses the next binary response, which names its request; earlier ones must be quiet.
    private mutating func takeResponse() throws(Finding) -> [(ClusterOperation, [UInt8])]? {
        guard input.count >= BinaryHeader.byteCount else { return nil }
        let header = BinaryHeader(beginning: input)
        guard header.magic == BinaryHeader.responseMagic,
            let place = open.firstIndex(where: { $0.number == header.opaque }),
            open[..<place].allSatisfy(\.isQuiet)
        else { throw Finding("replies come in order", "\(header) to \(open[0].brief)") }
        let end = BinaryHeader.byteCount + Int(header.bodyCount)
        guard input.count >= end else { return nil }
        let answers = open[..<place].map { ($0, [UInt8]()) } + [(open[place], Array(input[..<end]))]
        open.removeFirst(place + 1)
        input.removeFirst(end)
        return answers
    }

    private func text(_ bytes: [UInt8]) -> String { String(decoding: bytes, as: UTF8.self) }

    /// Returns the end of a reply line and of its value, if it has one.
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

    /// Returns true if the last execution of a lookup, or an earlier one, found a hit's value.
    private func hasFound(_ hit: [UInt8], _ operation: ClusterOperation) -> Bool {
        guard let last = operation.before else { return false }
        let value = hit.drop { $0 != 10 }.dropFirst().dropLast(2)
        return (operation.earlierValues + [last]).contains { $0.value.utf8.elementsEqual(value) }
    }

    /// Returns true if all these hits can be the answers to some of these keys, in their order.
    private func fit(_ hits: [[UInt8]], _ keys: [[UInt8]]) -> Bool {
        keys.reduce(hits[...]) { rest, key in
            let word: [UInt8] = Array("VALUE ".utf8) + key + [32]
            return rest.first?.starts(with: word) == true ? rest.dropFirst() : rest
        }.isEmpty
    }

    /// Parses the reply to a retrieval: the hits in key order, then `END`.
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
        // An error has no `END`, so one that follows belongs to the next command.
        if hits.last?.starts(with: "VALUE ".utf8) != false { rest = rest.dropFirst(end.count) }
        var answers: [(ClusterOperation, [UInt8])] = []
        for (place, operation) in asked.enumerated() {
            let hit = hits.first ?? []
            let word = Array("VALUE ".utf8) + keys[operation.key] + [32]
            // If a key appears twice in the line, only one lookup may have hit. One that has
            // found an item misses too if flash loses the value.
            let laterKeys = asked.dropFirst(place + 1).map(\.key)
            let isLater = fit(hits, laterKeys.map { keys[$0] }) && !hasFound(hit, operation)
            guard hit.starts(with: word), !isLater else {
                answers.append((operation, end))
                continue
            }
            answers.append((operation, hit + end))
            hits.removeFirst()
        }
        // A single-key retrieval may get an error instead of a hit.
        if asked.count == 1, let error = hits.popLast() { answers = [(answers[0].0, error)] }
        guard hits.isEmpty else {
            throw Finding(
                "replies come in order", "\(text(hits[0])) to \(asked.first?.brief ?? "")")
        }
        input = Array(rest)
        return answers
    }
}
