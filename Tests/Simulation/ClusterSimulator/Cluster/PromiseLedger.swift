// Checks Kiln's guarantee: a read returns the latest acknowledged write of its key or a miss, never
// an older value.
//
// Every write stores a unique value, so a value identifies its writer. The observer also sees each
// command being executed. Three O(1) rules then decide whether a history fits a register that may
// lose its value at any time:
// - A read must not return a value written before the start of another write that was known to be
//   complete (acknowledged, or seen by a read) when the read began.
// - A read never sees a version below one known when it began, and an acknowledged write has a
//   higher version than that.
// - A command takes effect at most once, and never if its client was told that it was refused.
//
// A quiet write counts as acknowledged once a later command of its connection is answered. A
// command with an unknown outcome counts as applied only once it is seen being executed.

import Primitives

/// Records what clients were told and checks it against the guarantee.
struct PromiseLedger {
    /// The lower bounds that a key's completed changes impose on later reads.
    struct Floor: Equatable {
        /// The start time of the newest write known to be complete.
        var began: Int64 = -1
        /// The highest version that a client can know.
        var version: UInt64 = 0
        /// The highest version that a client knows to be deleted.
        var deleted: UInt64 = 0

        mutating func raise(began: Int64, version: UInt64, deleted: UInt64 = 0) {
            self.began = max(self.began, began)
            self.version = max(self.version, version)
            self.deleted = max(self.deleted, deleted)
        }
    }

    private var floors: [Floor]
    private var writers: [String: ClusterOperation] = [:]
    /// The value last stored under each key, on any node.
    private var stored: [StoredValue?]

    /// True for the keys that have been backed up, whose unconfirmed writes can be undone.
    var wasBackedUp: [Bool]
    /// The numbers of hits, misses, changes, refusals and unknown outcomes.
    private(set) var hits = 0
    private(set) var misses = 0
    private(set) var changes = 0
    private(set) var refusals = 0
    private(set) var unknowns = 0

    init(keys: Int) {
        floors = Array(repeating: Floor(), count: keys)
        stored = Array(repeating: nil, count: keys)
        wasBackedUp = Array(repeating: false, count: keys)
    }

    /// Returns a key's current lower bounds.
    func floor(_ key: Int) -> Floor { floors[key] }

    /// Returns the value left by a key's last change.
    func latest(_ key: Int) -> StoredValue? { stored[key] }

    /// Returns true if an owner may have this value as a key's current one.
    func isCurrent(_ key: Int, _ item: StoredValue) -> Bool {
        stored[key] == item || wasBackedUp[key] && !isOutdated(key, item)
    }

    /// Returns the time at which a value was stored.
    func timeOfWriting(_ item: StoredValue) -> Int64? { writers[item.value]?.executedAt }

    /// Returns true if a read that begins now must not return this value.
    func isOutdated(_ key: Int, _ item: StoredValue) -> Bool {
        writers[item.value]?.executedAt ?? .max < floors[key].began
    }

    /// Records that a returning node kept an item, which is valid again under a new version.
    mutating func kept(_ key: Int, _ item: StoredValue) throws(Finding) {
        if wasBackedUp[key], !isOutdated(key, item) { stored[key] = item }
        guard stored[key]?.value == item.value else {
            throw Finding(
                "what was changed meanwhile does not come back",
                "key-\(key) is \(item) again, stored was \(String(describing: stored[key]))")
        }
        stored[key]?.version = item.version
    }

    /// Records that an owner has renewed an item, which changes its CAS and not its value.
    mutating func renewed(_ key: Int, from old: UInt64, to new: UInt64) {
        if stored[key]?.version == old { stored[key]?.version = new }
    }

    /// Records that a shard executed a command.
    mutating func executed(
        _ operation: ClusterOperation, _ before: StoredValue?, _ after: StoredValue?,
        at now: Int64
    ) throws(Finding) {
        // A write of a backed-up key runs again if its first effect was lost with its owner.
        let isRedone =
            operation.executions > 0 && operation.isBackedUp && !operation.isAcknowledged
            && !shows(before, operation)
        if isRedone { (operation.hasWritten, operation.isLost) = (false, false) }
        operation.executions += 1
        operation.executedAt = now
        if operation.isPlainRead, let earlier = operation.before {
            operation.earlierValues.append(earlier)
        }
        operation.before = before
        operation.after = after
        // A waiting read runs repeatedly; its last result before any timeout counts.
        let mayRepeat = operation.isPlainRead || operation.kind == .patientRead
        guard operation.executions == 1 || mayRepeat || isRedone else {
            throw Finding("a command is executed once", "\(operation.brief) is executed again")
        }
        guard !operation.deletes || after == nil else {
            throw Finding(
                "a deletion or an oversize value leaves no old value",
                "\(operation.brief) leaves \(String(describing: after))")
        }
        guard after != before else { return }
        // A paused turn may change a key that its node has lost in the meantime.
        let latest = stored[operation.key]
        guard let after else {
            if latest == before { stored[operation.key] = nil }
            return
        }
        if after.version > latest?.version ?? 0 { stored[operation.key] = after }
        if let before, before.version >= after.version {
            throw Finding(
                "versions only rise", "\(operation.brief) makes \(after) of \(before)")
        }
        operation.hasWritten = true
        if let other = writers.updateValue(operation, forKey: after.value), other !== operation {
            other.isLost = true
            guard !wasBackedUp[operation.key] || other.isAcknowledged else { return }
            throw Finding(
                "no change is lost before it is acknowledged",
                "\(operation.brief) makes \(after.value), as did \(other.brief)")
        }
    }

    /// Records and checks the reply that a client received.
    mutating func answered(
        _ operation: ClusterOperation, _ reply: ClusterReply
    ) throws(Finding) {
        precondition(!operation.isAnswered, "\(operation.brief) is answered twice")
        operation.isAnswered = true
        switch reply {
        case .hit(let value, let version): try answered(operation, value, version)
        case .miss, .tooLarge:
            if reply == .miss { misses += 1 }
            // After a delete reports "not found", no older value may be read either.
            // The error for an oversize value does not say whether a backup node confirmed that.
            if operation.deletes, operation.executions > 0,
                reply == .miss || !wasBackedUp[operation.key]
            {
                floors[operation.key].raise(began: operation.began, version: 0)
            }
        case .done: try done(operation)
        case .unmet:
            // Rejecting a stale fencing token reveals nothing about the value.
            guard operation.kind != .fenced, let before = operation.before else { return }
            try look(operation, before)
        case .refused:
            refusals += 1
            guard operation.executions == 0 || operation.isBackedUp && operation.isPlainRead else {
                throw Finding(
                    "what is refused is not executed", "\(operation.brief) was executed")
            }
        case .unknown: unknowns += 1
        case .nonsense(let text):
            throw Finding("replies make sense", "\(operation.brief) is told \(text)")
        }
    }

    private mutating func answered(
        _ operation: ClusterOperation, _ value: String, _ version: UInt64?
    ) throws(Finding) {
        hits += 1
        // A read that was repeated may be executed again after it was answered.
        let stored =
            ([operation.before].compactMap(\.self) + operation.earlierValues).first {
                $0.value == value && version ?? $0.version == $0.version
            } ?? operation.before
        guard let stored, stored.value == value, version ?? stored.version == stored.version else {
            throw Finding(
                "replies tell what is stored",
                "\(operation.brief) is told \(value), stored was \(String(describing: stored))")
        }
        try look(operation, stored)
        if operation.deletes { floors[operation.key].raise(began: operation.began, version: 0) }
    }

    /// Requires the rest of a connection's pipeline to see the effect of an answered command.
    ///
    /// `covers` returns true for the keys that a flush removes.
    static func order(
        _ later: some Sequence<ClusterOperation>, behind operation: ClusterOperation,
        _ reply: ClusterReply, covers: (Int) -> Bool
    ) {
        guard reply == .done || operation.deletes && reply != .unknown,
            reply != .tooLarge || !operation.isBackedUp,
            let executedAt = operation.executedAt
        else { return }
        for next in later {
            if operation.kind == .flush, covers(next.key) {
                next.floor.raise(began: executedAt, version: 0)
            } else if operation.isUnconditional, next.key == operation.key {
                next.floor.raise(began: operation.began, version: 0)
            }
        }
    }

    /// Records a fill lease grant, which supersedes all earlier leases on the key.
    mutating func granted(_ token: UInt64, by operation: ClusterOperation) throws(Finding) {
        guard token > operation.floor.version else {
            throw Finding(
                "each right to fill has a token of its own",
                "\(operation.brief) gets \(token), known was \(operation.floor.version)")
        }
        floors[operation.key].raise(began: -1, version: token)
    }

    private mutating func done(_ operation: ClusterOperation) throws(Finding) {
        changes += 1
        guard operation.executions > 0 else {
            throw Finding(
                "what is acknowledged is executed", "\(operation.brief) never was")
        }
        operation.isAcknowledged = true
        guard !operation.isLost else {
            throw Finding("no change is lost before it is acknowledged", operation.brief)
        }
        // A flush is recorded when it completes, and a quiet command may have missed its condition.
        guard operation.kind != .flush, !operation.isQuiet || operation.isUnconditional else {
            return
        }
        // Any write or grant acknowledged after this fill's grant has a higher version.
        guard operation.token == 0 || operation.token >= operation.floor.version else {
            throw Finding(
                "a late fill is refused",
                "\(operation.brief) is stored, known was \(operation.floor.version)")
        }
        if [.cas, .increment, .append, .touch].contains(operation.kind),
            let before = operation.before
        {
            try look(operation, before)
        }
        guard operation.kind != .touch else { return }
        guard operation.hasWritten, let after = operation.after else {
            // This was a deletion, or a write that was lost immediately.
            let deleted = operation.after == nil ? operation.before?.version : nil
            return floors[operation.key].raise(
                began: operation.began, version: 0, deleted: deleted ?? 0)
        }
        guard after.version > operation.floor.version else {
            throw Finding(
                "versions only rise",
                "\(operation.brief) gets \(after.version), known was \(operation.floor.version)")
        }
        floors[operation.key].raise(began: operation.began, version: after.version)
    }

    /// Checks a value that a client has observed.
    private mutating func look(
        _ operation: ClusterOperation, _ seen: StoredValue
    ) throws(Finding) {
        guard let writer = writers[seen.value], let written = writer.executedAt else {
            throw Finding("values come from writes", "\(operation.brief) sees \(seen.value)")
        }
        guard
            writer.client != operation.client || writer.client < 0
                || writer.number <= operation.number
        else {
            throw Finding(
                "commands of one connection are executed in their order",
                "\(operation.brief) sees \(seen.value) of \(writer.brief), which came behind it")
        }
        guard written >= operation.floor.began else {
            throw Finding(
                "no old value comes back",
                "\(operation.brief) sees \(seen.value) of \(writer.brief), written at "
                    + "\(written / 1_000) us; a later write began at "
                    + "\(operation.floor.began / 1_000) us and was done before this look")
        }
        guard seen.version >= operation.floor.version, seen.version > operation.floor.deleted else {
            throw Finding(
                "no version comes back",
                "\(operation.brief) sees \(seen), known was \(operation.floor)")
        }
        floors[operation.key].raise(began: writer.began, version: seen.version)
    }

    /// Records that an owner has executed the delete that a soft answer has left behind.
    mutating func settled(_ debt: SoftAnswerLedger.Debt) { floors[debt.key].raise(to: debt) }

    /// Records that everything stored under these keys before `began` was flushed.
    mutating func flushed(_ keys: some Sequence<Int>, began: Int64, epoch: UInt64) {
        let version = Version(epoch: epoch, counter: 0).value
        for key in keys { floors[key].raise(began: began, version: version) }
    }

    /// Returns true if an item is the one that a write has stored, or has replaced that one.
    private func shows(_ item: StoredValue?, _ write: ClusterOperation) -> Bool {
        guard write.hasWritten, let first = write.after else { return false }
        var item = item
        while let later = item, later.version > first.version {
            item = writers[later.value]?.before.flatMap { $0.version < later.version ? $0 : nil }
        }
        return item == first
    }
}
