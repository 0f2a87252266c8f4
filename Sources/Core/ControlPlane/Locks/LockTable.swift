// The cluster's locks, with their holders and waiters. Each change is a log entry, so all nodes see
// the same holder and queue. The entry's index is the holder's fencing token, which therefore
// increases with each holder, across leader changes and restarts.
//
// The table has no clock. The leader times locks (`LockClock`) and expires a lock with an entry
// that gives its name and the index of its last grant or renewal (`stamp`). The entry has no effect
// if the stamp has changed in the meantime.

import Primitives

/// A lock that is held.
public struct Lock: Equatable, Sendable {
    /// The lock's name.
    public var name: [UInt8]
    /// The holder's fencing token: the index of the entry that made it the holder.
    public var token: UInt64
    /// The index of the last entry that granted or renewed the lock.
    ///
    /// An `expire` command takes effect only if it carries this index.
    public var stamp: UInt64
    /// The remaining time that a leader last recorded in the Raft log; nil if none was recorded
    /// since the last grant or renewal.
    public var left: Remainder?
    /// The holder.
    public var holder: LockClaim
    /// The waiting clients, in arrival order.
    public var waiters: [LockClaim] = []

    /// A lock's remaining time, as a leader recorded it in the Raft log.
    public struct Remainder: Equatable, Sendable {
        /// The remaining milliseconds, on the leader's clock.
        public var milliseconds: Int
        /// The leader's term.
        public var term: UInt64
    }

    /// Records a grant or renewal at a log index.
    fileprivate mutating func hear(at index: UInt64) {
        stamp = index
        left = nil
    }
}

/// The held locks and their waiters.
public struct LockTable: Equatable, Sendable {
    /// The maximum number of held locks, which take 1 MB in a snapshot if their names are 50 bytes
    /// long.
    public static let lockLimit = 10_000
    /// The maximum number of waiters for one lock.
    public static let queueLimit = 1_000
    /// The maximum number of waiters in total.
    public static let waiterLimit = 20_000
    /// The maximum length of a name, the same as for a key.
    public static let nameBytes = 250

    /// The outcome of a command.
    public enum Outcome: Equatable, Sendable {
        /// The caller holds the lock, with this token.
        case granted(token: UInt64)
        /// The caller already holds the lock; the request was a duplicate.
        case repeated(token: UInt64)
        /// The caller is queued.
        case queued
        /// Another client holds the lock, and the caller does not want to wait.
        case held
        /// The lock was renewed, released or forcibly released.
        case done
        /// The lock is not held.
        case notFound
        /// The lock is held with a different token.
        case otherToken
        /// The caller's node is not in the routing table, or is listed with a different boot ID.
        case stranger
        /// The limit on locks or waiters is reached.
        case tooMany
        /// The command is invalid.
        case impossible
    }

    /// A lock granted to a waiter.
    public struct Grant: Equatable, Sendable {
        /// The lock's name.
        public var name: [UInt8]
        /// The new holder's token.
        public var token: UInt64
        /// The new holder's claim.
        public var claim: LockClaim
    }

    /// The held locks, sorted by name.
    public private(set) var locks: [Lock] = []
    /// The total number of waiters.
    public private(set) var waiterCount = 0

    /// Creates an empty table.
    public init() {}

    /// Returns the lock with this name; nil if it is not held.
    public func lock(_ name: [UInt8]) -> Lock? {
        let place = place(of: name)
        return isLock(name, at: place) ? locks[place] : nil
    }

    // MARK: Commands

    /// Applies a command.
    ///
    /// - Parameters:
    /// - command: The command.
    /// - index: The entry's log index, which is the token of any lock that it grants.
    /// - isPresent: Returns true if a caller's node is a member with that boot ID.
    /// - grants: Receives the waiters that now hold a lock.
    /// - Returns: The outcome.
    mutating func apply(
        _ command: LockCommand, at index: UInt64, isPresent: (LockCaller) -> Bool,
        grants: inout [Grant]
    ) -> Outcome {
        switch command {
        case .acquire(let name, let claim, let waits):
            guard (1...Self.nameBytes).contains(name.count),
                LockClaim.secondsRange.contains(claim.seconds),
                claim.opaque.count <= LockClaim.opaqueBytes
            else { return .impossible }
            guard isPresent(claim.caller) else { return .stranger }
            return acquire(name, claim, waits: waits, at: index)
        case .withdraw(let name, let caller):
            // Compare callers, not tokens: the token stays the same if a client retries via another
            // node.
            if let lock = lock(name), lock.holder.caller == caller {
                return end(name, lock.token, at: index, isPresent, &grants)
            }
            return withdraw(name, caller)
        case .renew(let name, let token, let seconds, _):
            guard LockClaim.secondsRange.contains(seconds) else { return .impossible }
            return renew(name, token, seconds, at: index)
        case .release(let name, let token, _):
            return end(name, token, at: index, isPresent, &grants)
        case .expire(let ended):
            for lock in ended {
                guard let present = self.lock(lock.name), present.stamp == lock.stamp else {
                    continue
                }
                _ = end(lock.name, present.token, at: index, isPresent, &grants)
            }
            return .done
        case .age(let aged, let term):
            for lock in aged {
                let place = place(of: lock.name)
                guard isLock(lock.name, at: place), locks[place].stamp == lock.stamp else {
                    continue
                }
                locks[place].left = Lock.Remainder(milliseconds: lock.milliseconds, term: term)
            }
            return .done
        case .seize(let name, _):
            guard let token = lock(name)?.token else { return .notFound }
            return end(name, token, at: index, isPresent, &grants)
        }
    }

    private mutating func acquire(
        _ name: [UInt8], _ claim: LockClaim, waits: Bool, at index: UInt64
    ) -> Outcome {
        let place = place(of: name)
        guard isLock(name, at: place) else {
            guard locks.count < Self.lockLimit else { return .tooMany }
            locks.insert(
                Lock(name: name, token: index, stamp: index, holder: claim), at: place)
            return .granted(token: index)
        }
        if claim.caller == locks[place].holder.caller {
            return .repeated(token: locks[place].token)
        }
        if claim.repeats(locks[place].holder) {
            // The client has retried and may have received the answer to either request. Store a
            // request number that matches neither, so that a late withdrawal cannot release the
            // lock. The lock can still expire.
            locks[place].holder = claim
            locks[place].holder.caller.request = LockCaller.anyRequest
            locks[place].hear(at: index)
            return .granted(token: locks[place].token)
        }
        if let position = locks[place].waiters.firstIndex(where: { claim.repeats($0) }) {
            // A retry keeps its queue position, and is answered on its new connection.
            locks[place].waiters[position] = claim
            return .queued
        }
        guard waits else { return .held }
        guard locks[place].waiters.count < Self.queueLimit, waiterCount < Self.waiterLimit else {
            return .tooMany
        }
        locks[place].waiters.append(claim)
        waiterCount += 1
        return .queued
    }

    private mutating func withdraw(_ name: [UInt8], _ caller: LockCaller) -> Outcome {
        let place = place(of: name)
        guard isLock(name, at: place),
            let position = locks[place].waiters.firstIndex(where: { $0.caller == caller })
        else { return .notFound }
        locks[place].waiters.remove(at: position)
        waiterCount -= 1
        return .done
    }

    private mutating func renew(
        _ name: [UInt8], _ token: UInt64, _ seconds: Int, at index: UInt64
    ) -> Outcome {
        let place = place(of: name)
        guard isLock(name, at: place) else { return .notFound }
        guard locks[place].token == token else { return .otherToken }
        locks[place].holder.seconds = seconds
        locks[place].hear(at: index)
        return .done
    }

    /// Releases a lock, and grants it to the next waiter whose node is still a member.
    private mutating func end(
        _ name: [UInt8], _ token: UInt64, at index: UInt64, _ isPresent: (LockCaller) -> Bool,
        _ grants: inout [Grant]
    ) -> Outcome {
        let place = place(of: name)
        guard isLock(name, at: place) else { return .notFound }
        guard locks[place].token == token else { return .otherToken }
        assert(index > token, "log entry \(index) releases a lock granted by later entry \(token)")
        let waiters = locks[place].waiters
        guard let next = waiters.firstIndex(where: { isPresent($0.caller) }) else {
            waiterCount -= waiters.count
            locks.remove(at: place)
            return .done
        }
        waiterCount -= next + 1
        locks[place].waiters.removeFirst(next + 1)
        locks[place].holder = waiters[next]
        locks[place].token = index
        locks[place].hear(at: index)
        grants.append(Grant(name: name, token: index, claim: waiters[next]))
        return .done
    }

    /// Drops the waiters whose node processes are no longer members.
    ///
    /// Locks acquired through those processes stay until they expire, because a holder may renew
    /// through another node.
    mutating func dropWaiters(unless isPresent: (LockCaller) -> Bool) {
        guard waiterCount > 0 else { return }
        for place in locks.indices where !locks[place].waiters.isEmpty {
            let before = locks[place].waiters.count
            locks[place].waiters.removeAll { !isPresent($0.caller) }
            waiterCount -= before - locks[place].waiters.count
        }
    }

    // MARK: Lookup

    /// Returns the index of the lock with this name, or its insertion point.
    private func place(of name: [UInt8]) -> Int {
        locks.partitioningIndex { !$0.name.lexicographicallyPrecedes(name) }
    }

    private func isLock(_ name: [UInt8], at place: Int) -> Bool {
        place < locks.count && locks[place].name == name
    }

    /// Restores a lock from a snapshot, dropping it if it is invalid.
    mutating func restore(_ lock: Lock) {
        let place = place(of: lock.name)
        guard !isLock(lock.name, at: place), locks.count < Self.lockLimit,
            (1...Self.nameBytes).contains(lock.name.count),
            lock.waiters.count <= Self.queueLimit,
            waiterCount + lock.waiters.count <= Self.waiterLimit
        else { return }
        waiterCount += lock.waiters.count
        locks.insert(lock, at: place)
    }
}
