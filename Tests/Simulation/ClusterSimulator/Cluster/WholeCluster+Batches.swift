// Draws the commands that simulated clients send.

import Primitives

extension WholeCluster {
    /// Generates a client's next batch at random.
    mutating func makeBatch(_ number: Int) -> [ClusterOperation] {
        if let fill = makeFill(number) { return [fill] }
        if !isBinary(number), let batch = makeLeasedWrite(number) { return batch }
        let key = choices.below(keys.count)
        let isBehind = clients[number].connection.map(isBehind) ?? false
        switch isBehind && choices.chance(permille: 500) ? 16 : choices.below(112) {
        case 0..<8:
            // A connection must read its own write, even a quiet one.
            let read: ClusterOperation.Kind = choices.chance(permille: 500) ? .get : .gets
            let write = make(quietWrite(of: key), key, number, isQuiet: true)
            // Consecutive reads are forwarded to their owner together.
            let other = choices.chance(permille: 500) ? [choices.below(keys.count)] : []
            return [write] + (other + [key]).map { make(read, $0, number) }
        case 8..<13: return [make(.delete, key, number, isQuiet: true), make(.add, key, number)]
        case 13..<16:
            return [
                make(.set, key, number, isQuiet: true), make(.set, key, number, isQuiet: true),
                make(.metaGet, key, number),
            ]
        case 16..<20:
            // A read must not see a write that follows it.
            let read: ClusterOperation.Kind = choices.chance(permille: 500) ? .gets : .metaGet
            let write: ClusterOperation.Kind = choices.chance(permille: 700) ? .set : .add
            return [make(read, key, number), make(write, key, number)]
        case 20..<28:
            let chosen = (0..<choices.within(2...6)).map { _ in choices.below(keys.count) }
            return makeRetrieval(choices.chance(permille: 500) ? .get : .gets, chosen, number)
        case 28..<31:
            // A pipeline of single-key reads, which may be forwarded together.
            return (0..<Int(choices.within(2...4))).map { _ in
                make(.get, choices.below(keys.count), number)
            }
        case 100...: return makeRarerBatch(key, number)
        default: return [make(kind(of: key, number), key, number)]
        }
    }

    /// Sometimes returns a write under a fill lease or a lock.
    private mutating func makeLeasedWrite(_ number: Int) -> [ClusterOperation]? {
        // Some clients fill a key late, and some never do.
        if let key = clients[number].tokens.firstIndex(where: { $0 > 0 }),
            choices.chance(permille: 200)
        {
            defer { clients[number].tokens[key] = 0 }
            if choices.chance(permille: 700) { return [make(.fill, key, number)] }
        }
        return choices.chance(permille: 80) ? makeFencedWrite(number) : nil
    }

    /// Returns a batch with an upload, an oversize value, a flush or a multi-key `gat`.
    private mutating func makeRarerBatch(_ key: Int, _ number: Int) -> [ClusterOperation] {
        var batch = choices.chance(permille: 400) ? [make(.set, key, number, isQuiet: true)] : []
        let isQuiet = choices.chance(permille: 300)
        switch choices.below(100) {
        case 0..<55:
            let kind: ClusterOperation.Kind =
                choices.chance(permille: 200) && !isCounter(key) ? .append : .set
            let upload = make(kind, key, number, isQuiet: isQuiet)
            upload.isUpload = true
            batch.append(upload)
        case 55..<75: batch.append(make(.oversize, key, number, isQuiet: isQuiet))
        // Drills rely on items that stay, so clients flush only while faults are injected.
        case 75..<80 where !isAtPeace && !isBinary(number):
            let prefix = choices.chance(permille: 150) ? "" : drawPrefix()
            batch.append(make(.flush, key, number, isQuiet: isQuiet, prefix: prefix))
            if choices.chance(permille: 500) { batch.append(make(.set, key, number)) }
        default:
            let chosen = (0..<choices.within(2...3)).map { (key + Int($0)) % keys.count }
            return batch + makeRetrieval(.gat, chosen, number)
        }
        return batch + [make(.gets, key, number)]
    }

    /// Returns a multi-key retrieval, each of whose keys is routed separately.
    ///
    /// A binary client sends one request per key, all but the last of them quiet if they only read.
    private mutating func makeRetrieval(
        _ kind: ClusterOperation.Kind, _ chosen: [Int], _ number: Int
    ) -> [ClusterOperation] {
        let (seconds, isBinary) = (drawSeconds(kind), isBinary(number))
        let parts = chosen.enumerated().map { place, key in
            let behind = chosen.count - 1 - place
            return make(
                kind, key, number, isQuiet: isBinary && behind > 0 && kind != .gat,
                keysBehind: isBinary ? 0 : behind, seconds: seconds)
        }
        if kind == .gat && !isBinary {
            let line = "gat \(seconds)\(chosen.map { " key-\($0)" }.joined())\r\n"
            parts[0].wholeLine = WireCommand(text: Array(line.utf8))
        }
        return parts
    }

    private mutating func quietWrite(of key: Int) -> ClusterOperation.Kind {
        switch choices.below(10) {
        case 0, 1: .metaSet
        case 2: .metaDelete
        case 3 where !isCounter(key): .append
        case 4: .delete
        default: .set
        }
    }

    private mutating func kind(of key: Int, _ number: Int) -> ClusterOperation.Kind {
        switch choices.below(110) {
        case 0..<20: .get
        case 20..<40: .gets
        case 40..<47: .metaGet
        case 47..<52 where isBinary(number): .get
        case 47..<52: choices.chance(permille: 500) ? .vivify : .patientRead
        case 52..<67: .set
        case 67..<73: .add
        case 73..<81: choices.chance(permille: 300) ? .metaDelete : .delete
        case 81..<87: isCounter(key) ? .increment : .metaSet
        case 87..<91: isCounter(key) ? .increment : .append
        case 91: .expire
        case 92..<98: choices.chance(permille: 500) ? .touch : .gat
        default: clients[number].versions[key] > 0 ? .cas : .gets
        }
    }

    /// Returns true for the last quarter of the keys, which hold numbers.
    func isCounter(_ key: Int) -> Bool { key >= keys.count - keys.count / 4 }

    private func isBinary(_ number: Int) -> Bool { clients[number].connection?.isBinary ?? false }

    /// Draws a command's time to live; 0 means no expiry.
    private mutating func drawSeconds(_ kind: ClusterOperation.Kind) -> Int {
        let permille =
            switch kind {
            case .set, .fenced: 150
            case .touch, .gat: 500
            default: 0
            }
        return permille > 0 && !isStopped && choices.chance(permille: permille)
            ? Int(choices.within(1...3)) : 0
    }

    /// Creates an operation in the protocol of the client's connection.
    mutating func make(
        _ kind: ClusterOperation.Kind, _ key: Int, _ number: Int, isQuiet: Bool = false,
        keysBehind: Int = 0, fence: UInt64 = 0, seconds: Int? = nil, prefix: String? = nil,
        isLarge: Bool = false
    ) -> ClusterOperation {
        operations += 1
        world.coverage.add(.operations)
        let token = kind == .fill ? clients[number].tokens[key] : 0
        let padding = String(repeating: "x", count: isLarge ? MissLedger.markerBytes : 0)
        let draft = CommandDraft(
            kind: kind, number: operations, key: prefix ?? "key-\(key)",
            value: isCounter(key) ? "\(operations)00000" : "v\(operations)\(padding)",
            isQuiet: isQuiet, seconds: seconds ?? drawSeconds(kind),
            condition: kind == .cas ? clients[number].versions[key] : max(token, fence))
        let operation = ClusterOperation(
            number: operations, client: number, kind: kind, key: key, isQuiet: isQuiet,
            keysBehind: keysBehind, text: draft.text, binary: isBinary(number) ? draft.binary : nil,
            seconds: draft.seconds, token: token, fence: fence, began: world.now,
            floor: ledger.floor(key))
        operation.prefix = Array((prefix ?? "").utf8)
        return operation
    }
}
