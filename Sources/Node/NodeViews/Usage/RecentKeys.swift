// A weighted sample of recently read or evicted keys.
internal import Primitives

/// A ring buffer of sampled keys that covers at most the last minute.
struct RecentKeys: Sendable {
    /// The maximum number of samples; the oldest are overwritten.
    static let limit = 4_096
    /// The maximum age of the samples used, in seconds.
    static let seconds = 60.0

    private struct Note {
        let key: [UInt8]
        /// The number of events that this sample represents.
        let weight: Double
        let at: Int64
    }

    private let start: Instant
    private var notes: [Note] = []
    /// The index of the oldest sample, once the buffer is full.
    private var oldest = 0

    /// Creates an empty buffer that starts measuring at `start`.
    init(from start: Instant) {
        self.start = start
    }

    /// Records sampled keys, each of which represents `weight` events.
    mutating func record(_ keys: [[UInt8]], weight: Double, at now: Instant) {
        for key in keys {
            let note = Note(key: key, weight: weight, at: now.nanoseconds)
            if notes.count < Self.limit {
                notes.append(note)
            } else {
                notes[oldest] = note
                oldest = (oldest + 1) % Self.limit
            }
        }
    }

    /// Calls `body` with each sampled key and the events per second that it represents.
    func forEach(at now: Instant, _ body: (_ key: [UInt8], _ rate: Double) -> Void) {
        let isFull = notes.count == Self.limit
        let begin = max(
            isFull ? notes[oldest].at : start.nanoseconds,
            now.nanoseconds - Int64(Self.seconds * 1e9))
        let seconds = max(1, Double(now.nanoseconds - begin) / 1e9)
        for note in notes where note.at >= begin { body(note.key, note.weight / seconds) }
    }
}
