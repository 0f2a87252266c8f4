// Decides from a shard's history whether a store must be dropped, may be dropped, or must be kept.
//
// The ledger knows nothing about leases. It keeps every connection's last miss of every key, and
// all deletes, stores and flushes in the order in which the shard has seen them.

import DataPlane
import Primitives

/// The observer's record of one shard of one process.
struct MissLedger {
    /// The size of the largest value that counts as a lock or a marker, as the manual says.
    static let markerBytes = 64
    /// The time after a miss for which the manual promises to drop an overtaken fill.
    private static let window = Interval.seconds(2)
    /// A number of flushes that a shard is certain to remember.
    private static let rememberedFlushes = 200

    /// The state of a key's shard just before a command.
    struct Conditions {
        let time: Instant
        /// The epoch of the key's lowest valid version.
        let bound: UInt64
        /// True if the node knows the key's pattern as filled.
        let isFilled: Bool
        /// True if the shard is in an old epoch, so that a new item is invalid at once.
        let isBehind: Bool

        init(of key: [UInt8], in shard: inout ShardInstance, at now: Moment) {
            (time, bound) = (now.instant, now.notBefore.epoch)
            isFilled = shard.fills.misses.patterns.isFilled(key.span.bytes)
            isBehind = shard.epoch < max(bound, now.writtenSince)
        }
    }

    /// An event that can overtake a fill, or excuse it.
    enum Event {
        /// A delete by a process, or by 0 if the owner is not told which.
        ///
        /// It is not certain if it is conditional, or only stands in for another write.
        case delete(key: Int, process: UInt32, isCertain: Bool)
        /// A store by a process; it is certain if it is a `set` or `add` that has left an item.
        case store(key: Int, process: UInt32, isCertain: Bool)
        /// A flush of these keys has reached the shard.
        case flush(keys: [Int])
        /// The shard's node has heard that a process has sent a flush.
        case flushSent(process: UInt32)
    }

    /// The fate that the history requires of a store.
    enum Fate {
        case kept
        /// Kept, although its own process has deleted the key since the miss.
        case spared
        case either
        case dropped(isByFlush: Bool)
    }

    private struct Reader: Hashable {
        let key: Int
        let connection: UInt64
    }

    private struct Miss {
        /// The number of events before the miss.
        let position: Int
        let conditions: Conditions
        /// False if the owner need not remember the miss any longer.
        var isProtected: Bool
    }

    private var misses: [Reader: Miss] = [:]
    private var events: [Event] = []
    /// The process whose `add` has last stored each key.
    var adders: [Int: UInt32] = [:]
    /// The number of times that the shard has been told of flushes that it has missed.
    var gaps: UInt64 = 0

    mutating func append(_ event: Event) {
        if !misses.isEmpty { events.append(event) }
    }

    /// Records a plain read's miss.
    mutating func missed(_ key: Int, by caller: Caller, _ conditions: Conditions) {
        let reader = Reader(key: key, connection: caller.connection)
        // An owner may ignore a miss of an unfilled pattern, and go by the earlier one.
        guard conditions.isFilled || misses[reader] == nil else { return doubt(key, of: caller) }
        misses[reader] = Miss(
            position: events.count, conditions: conditions, isProtected: conditions.isFilled)
    }

    /// Forgets a miss that is filled, or that its client has never seen.
    mutating func forget(_ key: Int, of caller: Caller) {
        misses[Reader(key: key, connection: caller.connection)] = nil
    }

    /// Records a write that may or may not have used up its connection's miss.
    mutating func doubt(_ key: Int, of caller: Caller) {
        misses[Reader(key: key, connection: caller.connection)]?.isProtected = false
    }

    /// Returns the fate of a `set`, or of an `add` if its value is large.
    func fate(ofStoring key: Int, by caller: Caller, isAdd: Bool, _ now: Conditions) -> Fate {
        guard let miss = misses[Reader(key: key, connection: caller.connection)] else {
            return .kept
        }
        var (isDeleted, isFlushed) = (false, now.bound > miss.conditions.bound)
        var (hasFlushed, mayBeExcused, flushes) = (false, false, 0)
        // The fate that the last delete requires.
        var last: Fate?
        for event in events[miss.position...] {
            switch event {
            case .delete(key, caller.process, isCertain: true): return .spared
            case .store(key, _, isCertain: true) where isAdd: return .kept
            case .delete(key, caller.process, _): mayBeExcused = true
            case .store(key, let process, _):
                mayBeExcused = mayBeExcused || isAdd || process == caller.process
            case .delete(key, let process, let isCertain):
                let isRelease = isAdd && adders[key] == process
                isDeleted = true
                last =
                    isCertain && process != 0 && !isRelease ? .dropped(isByFlush: false) : .either
            case .flush(let keys):
                (isFlushed, flushes) = (isFlushed || keys.contains(key), flushes + 1)
            case .flushSent(let process):
                (hasFlushed, flushes) = (hasFlushed || process == caller.process, flushes + 1)
            default: break
            }
        }
        guard isDeleted || isFlushed && !hasFlushed else { return .kept }
        guard miss.isProtected, now.isFilled, !hasFlushed, !mayBeExcused,
            now.time - miss.conditions.time < Self.window, flushes < Self.rememberedFlushes
        else { return .either }
        return last ?? .dropped(isByFlush: true)
    }
}

extension ClusterMemory {
    /// Records that this node has heard of a process's flush.
    func noteFlush(sentBy process: UInt32) {
        for shard in shards { shard.misses.append(.flushSent(process: process)) }
    }
}
