// The suspicion timeout, within which a suspect must refute. It shrinks as more members
// independently accuse the suspect (Lifeguard, section IV-B, "LHA-Suspicion").

import Primitives

/// The state kept about a suspect member: its accusers and its deadline to refute.
struct Suspicion: Equatable, Sendable {
    /// The local member's own observation of the suspect.
    enum Evidence: Equatable, Sendable {
        /// Nothing has been observed directly; only other members accuse the suspect.
        case none
        /// This member's last probe of the suspect failed.
        case isSilent
        /// The suspect has answered this member since it became suspect.
        case answers
    }

    /// The members that reported a failed probe of the suspect, in the order of their reports.
    private(set) var accusers: [NodeID]
    /// The number of independent confirmations that reduce the timeout to its minimum.
    let needed: Int
    /// The local member's own observation of the suspect.
    var evidence = Evidence.none
    /// The time when the suspect is declared dead unless it refutes.
    private(set) var deadline: Instant

    private var begin: Instant
    private let minimum: Duration
    private let maximum: Duration

    init(
        accusers: [NodeID], needed: Int, minimum: Duration, maximum: Duration, at now: Instant
    ) {
        precondition(needed >= 0 && minimum <= maximum, "\(needed) of \(minimum)...\(maximum)")
        self.accusers = []
        self.needed = needed
        self.minimum = minimum
        self.maximum = maximum
        begin = now
        deadline = now
        add(accusers)
    }

    /// The number of accusers after the first.
    var confirmations: Int { max(0, accusers.count - 1) }

    /// Adds accusers, ignoring duplicates and stopping once the timeout is at its minimum.
    ///
    /// - Returns: True if an accuser was added.
    @discardableResult
    mutating func add(_ others: [NodeID]) -> Bool {
        let before = accusers.count
        for accuser in others where accusers.count <= needed && !accusers.contains(accuser) {
            accusers.append(accuser)
        }
        deadline = begin.advanced(
            by: Self.timeout(
                confirmations: confirmations, needed: needed, minimum: minimum, maximum: maximum))
        return accusers.count > before
    }

    /// Restarts the timeout, keeping the confirmations so far.
    mutating func restart(at now: Instant) {
        begin = now
        add([])
    }

    /// Postpones the deadline by `pause`, the time for which the local member was stalled.
    mutating func shift(by pause: Duration) {
        begin = begin.advanced(by: pause)
        deadline = deadline.advanced(by: pause)
    }

    /// Returns the paper's timeout, `max(min, max - (max - min) * log(C + 1) / log(K + 1))`.
    static func timeout(
        confirmations: Int, needed: Int, minimum: Duration, maximum: Duration
    ) -> Duration {
        guard needed > 0, confirmations < needed else { return minimum }
        let share =
            Logarithm.binary(confirmations + 1) / Logarithm.binary(needed + 1)
        let spread = Double((maximum - minimum).wholeNanoseconds)
        return max(minimum, maximum - .nanoseconds(Int64(spread * share)))
    }
}
