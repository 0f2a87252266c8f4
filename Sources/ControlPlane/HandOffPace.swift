// Estimates how long hand-offs take, learnt from those that a node has seen in its table.
public import Primitives

/// An estimate of the time that hand-offs take.
///
/// Each has a part that its size does not matter to: four tables that all nodes have to learn. The
/// rest goes by its bytes. Before much was seen that is a guess, which every hand-off corrects.
public struct HandOffPace: Sendable {
    /// Seconds that a hand-off without items takes.
    private static let emptySeconds = 0.3
    /// The guess: so many bytes are counted as if they had moved in so many seconds.
    private static let guess = (bytes: 64e6, seconds: 0.5)
    /// Seconds from the switch to the hand-off's end, before any was seen.
    private static let gapSeconds = 0.1
    /// The part of the ring that one hand-off moves, about: the leader makes each take a second.
    private static let part = 0.2
    /// Hand-offs that count: later ones tell more of the load as it is.
    private static let memory = 16

    private var running: [(id: UInt64, since: Instant, bytes: Double, switched: Instant?)] = []
    private var seen: [(bytes: Double, seconds: Double, gap: Double)] = []

    /// Nothing has been seen.
    public init() {}

    /// A hand-off of about so many bytes begins.
    public mutating func begin(_ id: UInt64, bytes: Double, at now: Instant) {
        // One that this node has not seen end was followed by a table that came whole.
        if running.count >= Self.memory { running.removeFirst() }
        running.append((id, now, bytes, nil))
    }

    /// Its arcs have their new owner, who does not serve them yet.
    public mutating func change(_ id: UInt64, at now: Instant) {
        guard let place = running.firstIndex(where: { $0.id == id }) else { return }
        running[place].switched = now
    }

    /// A hand-off is over; only one that has moved everything tells how long that takes.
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

    /// Seconds that it takes to move so many bytes and so much of the ring from one member to
    /// another.
    public func seconds(moving bytes: UInt64, share: Double) -> Double {
        let moved = seen.reduce(Self.guess.bytes) { $0 + $1.bytes }
        let took = seen.reduce(Self.guess.seconds) { $0 + $1.seconds }
        let count = max(1, (share / Self.part).rounded(.up))
        return count * Self.emptySeconds + Double(bytes) * took / moved
    }

    /// The amount by which the hit ratio of a second falls, at most, when so much of the ring has
    /// to move.
    ///
    /// From the switch until the new owner has the last changes, reads of what moves are misses.
    /// That is over before the hand-off ends.
    public func dip(moving share: Double) -> Double {
        let gaps = seen.reduce(Self.gapSeconds) { $0 + $1.gap } / Double(seen.count + 1)
        return min(share, Self.part) * min(1, gaps)
    }
}
