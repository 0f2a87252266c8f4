/// The keys that wait for the part of each second in which their server's items may be copied.
///
/// A TTL has whole seconds, so rounding it down costs a copy up to a second, depending on when it
/// is written. ``ServerClock`` already costs another second. To stay within two seconds, an item
/// that expires is copied only while rounding costs little: during its server's window.
public struct CopyWindows: Sendable {
    /// A key that waits.
    struct Key {
        let number: UInt32
        let size: UInt32
        let isRefresh: Bool
    }

    /// The seconds that rounding would cost at the start of a batch; the lower bound leaves time to
    /// read the items.
    private static let openingLoss = 0.03...0.48
    /// The most seconds that rounding may cost when the items have been read.
    private static let lossLimit = 0.55

    /// The number of keys and the bytes of items at which no more keys are taken from the queue.
    ///
    /// They limit how far other keys can overtake the waiting ones.
    public var limit = (keys: Int.max, bytes: Int.max)
    /// The state of each server's window; a server without an entry is always open.
    private var openServers: [Bool] = []
    private var waiting: [ArraySlice<Key>] = []
    private var nextServer = 0
    private var bytes = 0
    private(set) var listedCount = 0
    private(set) var refreshCount = 0

    /// Returns true if rounding down a TTL of `seconds` costs little enough.
    public static func isTimely(_ seconds: Double) -> Bool { loss(seconds) <= lossLimit }

    private static func loss(_ seconds: Double) -> Double { seconds - seconds.rounded(.down) }

    /// Opens and closes the windows for copies whose TTLs count from `time`.
    public mutating func update(_ clocks: [ServerClock], at time: Double) {
        openServers = clocks.map { Self.openingLoss ~= Self.loss($0.earliestTime(of: 0) - time) }
    }

    var isFull: Bool { listedCount + refreshCount >= limit.keys || bytes >= limit.bytes }

    var hasDue: Bool { waiting.indices.contains(where: isDue) }

    func isOpen(_ server: Int) -> Bool { server >= openServers.count || openServers[server] }

    private func isDue(_ server: Int) -> Bool { isOpen(server) && !waiting[server].isEmpty }

    mutating func add(_ key: Key, server: Int) {
        while waiting.count <= server { waiting.append([]) }
        waiting[server].append(key)
        count(key, 1)
    }

    /// Removes and returns a key whose window is open.
    mutating func pop() -> Key? {
        for _ in waiting.indices {
            if isOpen(nextServer), let key = waiting[nextServer].popFirst() {
                if waiting[nextServer].isEmpty { waiting[nextServer] = [] }
                count(key, -1)
                return key
            }
            nextServer = (nextServer + 1) % waiting.count
        }
        return nil
    }

    private mutating func count(_ key: Key, _ change: Int) {
        bytes += Int(key.size) * change
        if key.isRefresh { refreshCount += change } else { listedCount += change }
    }
}
