// Estimates the duration of hand-offs from those that this node has observed.
public import Primitives

/// An estimate of hand-off duration.
///
/// A hand-off has a fixed cost, for distributing four routing tables, plus a cost per byte. The
/// cost per byte starts as a guess, which every observed hand-off refines.
public struct HandOffPace: Sendable {
    /// Seconds that a hand-off without items takes.
    private static let emptySeconds = 0.3
    /// The initial throughput estimate, which counts as much as one observed hand-off.
    private static let guess = (bytes: 64e6, seconds: 0.5)
    /// The initial estimate of the seconds between a hand-off's change of owner and its completion.
    private static let gapSeconds = 0.1
    /// The typical share of the ring that one hand-off moves.
    private static let part = 0.2
    /// The number of recent hand-offs used for the estimate.
    private static let memory = 16

    private var running: [(id: UInt64, since: Instant, bytes: Double, switched: Instant?)] = []
    private var seen: [(bytes: Double, seconds: Double, gap: Double)] = []

    /// Creates an estimate without observations.
    public init() {}

    /// Records the start of a hand-off of about `bytes`.
    public mutating func begin(_ id: UInt64, bytes: Double, at now: Instant) {
        // Limit the list, because a hand-off whose final log entry was replaced by a snapshot would
        // never be removed.
        if running.count >= Self.memory { running.removeFirst() }
        running.append((id, now, bytes, nil))
    }

    /// Records a hand-off's switch of ownership.
    public mutating func change(_ id: UInt64, at now: Instant) {
        guard let place = running.firstIndex(where: { $0.id == id }) else { return }
        running[place].switched = now
    }

    /// Records the end of a hand-off; only a completed one updates the estimate.
    public mutating func end(_ id: UInt64, isComplete: Bool, at now: Instant) {
        guard let place = running.firstIndex(where: { $0.id == id }) else { return }
        let ended = running.remove(at: place)
        guard isComplete else { return }
        let took = Self.seconds(from: ended.since, to: now)
        let gap = Self.seconds(from: ended.switched ?? now, to: now)
        if seen.count >= Self.memory { seen.removeFirst() }
        seen.append((ended.bytes, max(0, took - Self.emptySeconds), gap))
    }

    private static func seconds(from start: Instant, to end: Instant) -> Double {
        Double(end.nanoseconds - start.nanoseconds) / 1e9
    }

    /// Returns the estimated seconds to move these bytes and this share of the ring.
    public func seconds(moving bytes: UInt64, share: Double) -> Double {
        let moved = seen.reduce(Self.guess.bytes) { $0 + $1.bytes }
        let took = seen.reduce(Self.guess.seconds) { $0 + $1.seconds }
        let count = max(1, (share / Self.part).rounded(.up))
        return count * Self.emptySeconds + Double(bytes) * took / moved
    }

    /// Returns the worst one-second drop in hit ratio when this share of the ring moves.
    ///
    /// Reads of the moving keys miss from the switch until the new owner has the final updates.
    public func dip(moving share: Double) -> Double {
        let gaps = seen.reduce(Self.gapSeconds) { $0 + $1.gap } / Double(seen.count + 1)
        return min(share, Self.part) * min(1, gaps)
    }
}
