// How long a plain read may wait for another client's fill.
internal import DataPlane
public import Primitives

/// The rules of `--fill-wait`, and the limits that an event loop has learned from its clients.
struct FillWaits: Sendable {
    /// The limit that the hang-ups of an account's clients have set.
    private struct Limit {
        let wait: Interval
        /// The times of the first hang-up, and of the limit's end.
        let since: Instant, until: Instant
    }

    /// The time for which a timeout shortens its account's waits.
    static let memory = Interval.seconds(600)
    /// The same time for a first hang-up, whose client may just have been stopped.
    static let trial = Interval.seconds(10)
    /// The most accounts with a shortened wait.
    static let accountLimit = 256
    /// The shortest wait after which a hang-up counts as a timeout.
    ///
    /// A client may also close its sending side right after its request, and still read the reply.
    static let shortestTimeout = Interval.milliseconds(20)

    /// The wait for each prefix that has a rule, the longest prefix first.
    private var rules: [(prefix: [UInt8], wait: Interval)] = []
    private var limits: [UInt64: Limit] = [:]

    /// True if any prefix has a rule.
    private(set) var hasRules = false

    mutating func replaceRules(_ new: [(prefix: [UInt8], wait: Interval)]) {
        rules = new.sorted { $0.prefix.count > $1.prefix.count }
        hasRules = !rules.isEmpty
    }

    private func rule(for key: UnsafeRawBufferPointer) -> Interval? {
        rules.first { key.starts(with: $0.prefix) }?.wait
    }

    /// Returns a client as the caller of a command on a key.
    @inline(__always)
    func caller(_ client: Caller, of key: UnsafeRawBufferPointer) -> Caller {
        hasRules && client.takesPart ? ruled(client, key) : client
    }

    @inline(never)
    private func ruled(_ client: Caller, _ key: UnsafeRawBufferPointer) -> Caller {
        guard let wait = rule(for: key) else { return client }
        // Each lease lasts twice as long as the one before, and together they cover the wait.
        let leases = (2...6).first { FillLeases.firstLength * (1 << $0 - 1) >= wait } ?? 7
        var caller = client
        caller.part = wait == .zero ? .none : .ruled(leases: leases)
        return caller
    }

    /// Returns the longest wait of an account's read of a key.
    func longest(for key: UnsafeRawBufferPointer, account: UInt64, at now: Instant) -> Interval {
        let wait = rule(for: key) ?? FillAdvice.usualWait
        guard let limit = limits[account], now < limit.until else { return wait }
        return min(wait, limit.wait)
    }

    /// Shortens the waits of an account whose client has hung up after waiting this long.
    ///
    /// Only a later hang-up after about the same time shows that the client has a timeout.
    mutating func noteTimeout(of account: UInt64, after time: Interval, at now: Instant) {
        limits = limits.filter { now < max($0.value.until, $0.value.since + Self.memory) }
        guard limits.count < Self.accountLimit || limits[account] != nil else { return }
        let wait = time * 3 / 4
        if let known = limits[account], wait * 3 / 4 <= known.wait, known.wait * 3 / 4 <= wait {
            // A process that is stopped closes all its connections together.
            let isRepeated = now - known.since > FillAdvice.usualWait
            limits[account] = Limit(
                wait: min(wait, known.wait), since: known.since,
                until: max(known.until, isRepeated ? now + Self.memory : now))
        } else if limits[account].map({ $0.until <= now || wait < $0.wait }) ?? true {
            limits[account] = Limit(wait: wait, since: now, until: now + Self.trial)
        }
    }
}

extension ClusterRouter {
    /// Replaces the rules of `--fill-wait`; a wait of zero exempts a prefix from fill leases.
    public mutating func setFillRules(_ rules: [(prefix: [UInt8], wait: Interval)]) {
        fills.waits.replaceRules(rules)
    }
}
