// Turns a node's counters into the outcomes of the last few seconds.
internal import Coherence
internal import Primitives

/// The recent increases of a node's counts of requests.
struct OutcomeWindow {
    /// The length of the window: a warning outlasts its cause by this time.
    static let seconds: Int64 = 10

    private var totals = RequestOutcomes()
    /// The stored bytes when a write was last refused; nil once they have changed by 5 %.
    private(set) var bytesAtRefusal: Int?
    /// The totals before each recent increase, oldest first.
    private var steps: [(time: Instant, before: RequestOutcomes)] = []

    /// Records the counts since the node started; call this about once a second.
    mutating func record(_ totals: RequestOutcomes, liveBytes: Int = 0, at now: Instant) {
        if totals.withoutMemory > self.totals.withoutMemory { bytesAtRefusal = liveBytes }
        if let bytes = bytesAtRefusal, abs(liveBytes - bytes) * 20 >= bytes { bytesAtRefusal = nil }
        guard totals != self.totals else { return }
        steps.removeAll { now - $0.time >= .seconds(Self.seconds) }
        steps.append((now, self.totals))
        self.totals = totals
    }

    /// Returns the counts within the window.
    func recent(at now: Instant) -> RequestOutcomes {
        let before = steps.first { now - $0.time < .seconds(Self.seconds) }?.before ?? totals
        var recent = totals
        let counts: [WritableKeyPath<RequestOutcomes, Int>] = [
            \.requests, \.ownerless, \.refused, \.unanswered, \.soft, \.writes, \.withoutMemory,
        ]
        for count in counts {
            recent[keyPath: count] = max(0, totals[keyPath: count] - before[keyPath: count])
        }
        return recent
    }
}

extension RequestOutcomes {
    /// The share of the requests that failed, missed or got a soft answer for lack of an owner.
    var failedShare: Double {
        let failed = Double(ownerless) + Double(refused) + Double(unanswered)
        return min(1, failed / Double(max(1, requests)))
    }

    /// The share of the writes that were refused for lack of memory.
    var unstoredShare: Double { min(1, Double(withoutMemory) / Double(max(1, writes))) }
}
