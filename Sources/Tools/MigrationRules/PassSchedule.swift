/// The instructions for one pass.
public struct PassRules: Equatable, Sendable {
    /// The time up to which writes to the source may have gone unnoticed; nil if there are none.
    ///
    /// The pass deletes every item on the target that is neither verified nor written after it.
    public var cutoff: Double?
    /// True if the target was flushed, so the source may keep only verified items.
    public var clearsSource = false
    /// True if an item that has vanished from the target may have been deleted by a client.
    public var distrustsTarget = false
    /// True if the move is done after this pass, provided that the source has no more writes.
    public var isLast = false

    /// Creates the rules of a pass that only looks for changes.
    public init() {}
}

/// Decides when a pass runs, what it may delete, and when the move is done.
///
/// A write to the source is accounted for if its key is known. The log names the key of a store,
/// and a pass finds the item that a delete or an update has changed (see ``RacingWrites``). Any
/// other write could have been meant for any key, so the target loses all that was written earlier.
public struct PassSchedule: Sendable {
    /// The rest after a pass as a multiple of its duration, which limits the load of dumps.
    static let restFactor = 3.0
    /// The seconds before a pass that must see a flush, or repeats a failed last pass.
    static let settlingSeconds = 0.5
    /// The seconds after which a log line counts as lost; an idle memcached takes one.
    static let logSeconds = 3.0

    /// The time at which a client was last seen to use the source.
    public private(set) var lastSourceCommand: Double
    /// A time by which all known writes to the source had happened.
    public private(set) var lastSourceWrite: Double
    /// The start of the latest finished pass; older unlogged changes have been applied.
    public private(set) var checkedUpTo: Double

    private let source: Side
    private let quietSeconds: Double
    private let intervalSeconds: Double
    private let isOnce: Bool
    private var next = PassRules()
    /// The time up to which a pass has dealt with all writes to the source.
    private var sweptUpTo = -Double.infinity
    /// A time by which all writes to the source whose keys are unknown had happened.
    private var unaccountedUpTo: Double
    /// The number of stores that the source has counted, less those that its log has reported.
    private var unloggedStores = 0
    /// False if the source has had only logged stores since a last pass began.
    private var needsSweep = true
    /// The time at which a pass is needed without regard to the interval.
    private var urgentAt: Double?
    private var restsUntil: Double
    private var lastPassAllowedAt: Double
    private var began: Double
    private var hasClients = false
    private var targetHasDeletes = false
    private var targetWasFlushed = false
    /// True if a last pass has finished, and the source has had no write since it began.
    private var isSettled = false

    /// Creates a schedule whose first pass is due at once.
    ///
    /// - Parameters:
    ///   - source: The side that clients are leaving.
    ///   - start: A time after the source's counters were first read.
    ///   - quietSeconds: The time without commands after which the source's clients count as gone.
    ///   - intervalSeconds: The minimum rest between passes.
    ///   - isOnce: True to run only a first and a last pass, without waiting for clients to leave.
    public init(
        source: Side, start: Double, quietSeconds: Double, intervalSeconds: Double, isOnce: Bool
    ) {
        self.source = source
        self.quietSeconds = quietSeconds
        self.intervalSeconds = intervalSeconds
        self.isOnce = isOnce
        (lastSourceCommand, lastSourceWrite, checkedUpTo) = (start, start, start)
        (restsUntil, lastPassAllowedAt, began) = (start, start, start)
        (urgentAt, unaccountedUpTo) = (start, start)
        next.cutoff = start
    }

    /// Records the commands of clients on one side, and whether its log may have missed any.
    public mutating func record(
        _ clients: Traffic, on side: Side, logIsIncomplete: Bool, at now: Double
    ) {
        if clients.commands > 0 { hasClients = true }
        if clients.flushes > 0 && !isOnce {
            urgentAt = side == source ? now : now + Self.settlingSeconds
        }
        guard side == source else {
            targetHasDeletes = targetHasDeletes || clients.deletes > 0
            // A flush can be delayed, so any later disappearance may be its effect.
            targetWasFlushed = targetWasFlushed || clients.flushes > 0
            if clients.flushes > 0 { next.clearsSource = true }
            if logIsIncomplete && targetHasDeletes { next.distrustsTarget = true }
            return
        }
        if clients.commands > 0 { lastSourceCommand = now }
        if clients.writes > 0 { recordSourceWrite(at: now) }
        unloggedStores += clients.stores
        if clients.deletes + clients.updates > 0 { needsSweep = true }
        var isUnaccounted = clients.misses > 0
        if now - lastSourceWrite >= Self.logSeconds {
            isUnaccounted = isUnaccounted || unloggedStores > 0
            unloggedStores = 0
        }
        if clients.flushes > 0 || logIsIncomplete && lastSourceWrite > sweptUpTo {
            next.cutoff = lastSourceWrite
            (hasClients, isUnaccounted) = (true, true)
        }
        if isUnaccounted { (unaccountedUpTo, needsSweep) = (lastSourceWrite, true) }
    }

    /// Records a client's line in the source's log; `isStore` is true for any storage command.
    public mutating func recordLogLine(isStore: Bool, at now: Double) {
        if isStore { unloggedStores -= 1 }
        // The counters report nearly every write sooner than the log, but not the creation of a
        // counter.
        guard now - lastSourceWrite >= Self.logSeconds else { return }
        recordSourceWrite(at: now)
        hasClients = true
    }

    private mutating func recordSourceWrite(at now: Double) {
        (lastSourceCommand, lastSourceWrite) = (now, now)
        if !isOnce { isSettled = false }
    }

    /// Returns the rules of a pass if one is due; `mayFinish` is false while keys wait to be copied
    /// or a server is missing.
    public mutating func begin(at now: Double, mayFinish: Bool) -> PassRules? {
        let isUrgent = urgentAt.map { $0 <= now } ?? false
        // Wait for an urgent pass, so that no earlier pass consumes its rules.
        guard isUrgent || urgentAt == nil else { return nil }
        let hasLeft = isOnce || isQuiet(at: now) && unloggedStores <= 0
        let isLast = mayFinish && !isSettled && now >= lastPassAllowedAt && hasLeft
        guard isUrgent || isLast || !isOnce && hasClients && now >= restsUntil else { return nil }
        var rules = next
        rules.isLast = isLast
        rules.distrustsTarget = next.distrustsTarget || targetWasFlushed
        if isLast {
            // `--once` does not wait for the log, so it can account for no write.
            rules.cutoff = isOnce ? lastSourceWrite : needsSweep ? unaccountedUpTo : next.cutoff
            (sweptUpTo, needsSweep) = (lastSourceWrite, false)
        }
        sweptUpTo = max(sweptUpTo, rules.cutoff ?? sweptUpTo)
        (next.cutoff, next.clearsSource, next.distrustsTarget) = (nil, false, false)
        (urgentAt, hasClients, began) = (nil, false, now)
        return rules
    }

    /// Ends a pass, after the counters of both sides have been recorded once more.
    ///
    /// `isComplete` is false if keys moved between nodes meanwhile, so that a dump may have missed
    /// some.
    public mutating func end(_ rules: PassRules, isComplete: Bool, at now: Double) {
        restsUntil = now + max(intervalSeconds, (now - began) * Self.restFactor)
        guard isComplete else {
            lastPassAllowedAt = now + Self.settlingSeconds
            next.cutoff = next.cutoff ?? rules.cutoff
            needsSweep = needsSweep || rules.cutoff != nil
            hasClients = true
            return
        }
        checkedUpTo = began
        if rules.isLast { isSettled = isOnce || sweptUpTo == lastSourceWrite }
    }

    /// Withdraws the result of the last pass, because the target may have gained unlisted items.
    public mutating func repeatLastPass() { (isSettled, needsSweep) = (false, true) }

    /// Returns true if the target holds no stale item, and the source's clients have left.
    public func isDone(at now: Double) -> Bool { isSettled && (isOnce || isQuiet(at: now)) }

    private func isQuiet(at now: Double) -> Bool { now - lastSourceCommand >= quietSeconds }
}
