// Events for the `watch` command. The shard records them and the event loop sends them to watchers.
public import Primitives

/// The kinds of events that a client watches.
public struct WatchMask: OptionSet, Sendable {
    /// The bit mask.
    public let rawValue: UInt8

    /// Creates a mask from its bits.
    @inlinable
    public init(rawValue: UInt8) {
        self.rawValue = rawValue
    }

    /// Lookups of a key by any command.
    public static let fetchers = WatchMask(rawValue: 1)
    /// Storage commands, successful or not.
    public static let mutations = WatchMask(rawValue: 2)
    /// Items removed to make room.
    public static let evictions = WatchMask(rawValue: 4)
    /// Items that a client deleted.
    public static let deletions = WatchMask(rawValue: 8)
}

/// An event on one key.
public struct WatchEvent: Sendable {
    /// The kind of an event, with its status as memcached names it.
    public enum Kind: Sendable {
        /// A lookup, with a status such as `found` or `not_found`.
        case fetched(status: StaticString)
        /// A storage command, with its name and a status such as `stored` or `exists`.
        case stored(status: StaticString, command: StaticString)
        /// A deletion by `delete` or `md`.
        case deleted(command: StaticString)

        /// The mask that a watcher needs to receive this event.
        public var mask: WatchMask {
            switch self {
            case .fetched: .fetchers
            case .stored: .mutations
            case .deleted: .deletions
            }
        }
    }

    /// The kind of event.
    public var kind: Kind
    /// The range of the key in the log's key buffer.
    var key: Range<Int>
    /// The size of the value in bytes.
    public var size: Int
    /// The seconds until the item expires, or 0 if it never does.
    public var secondsToLive: Int64
    /// memcached's slab class: 1 if the item exists, otherwise 0.
    public var slabClass: Int
}

/// The events recorded since the log was last emptied, up to ``limit``.
public struct WatchLog: ~Copyable {
    /// The maximum number of events kept; further events are only counted in ``dropped``.
    public static let limit = 1_024

    /// The events, oldest first.
    public private(set) var events: [WatchEvent] = []

    /// The number of events dropped since startup because the log was full.
    public private(set) var dropped: UInt64 = 0

    private var keys = ByteWriter(capacity: 256)

    /// Creates an empty log.
    public init() {}

    /// Adds an event.
    mutating func record(
        _ kind: WatchEvent.Kind, key: RawSpan, size: Int, secondsToLive: Int64 = 0,
        slabClass: Int = 1
    ) {
        guard events.count < Self.limit else {
            dropped &+= 1
            return
        }
        let start = keys.count
        keys.append(key)
        events.append(
            WatchEvent(
                kind: kind, key: start..<keys.count, size: size, secondsToLive: secondsToLive,
                slabClass: slabClass))
    }

    /// Removes all events but keeps the capacity.
    public mutating func removeAll() {
        events.removeAll(keepingCapacity: true)
        keys.removeAll()
    }

    /// Appends what memcached prints for `event` after `ts=` and `gid=`, line end included.
    ///
    /// - Parameters:
    ///   - event: One of ``events``.
    ///   - connection: The descriptor of the connection that caused it (`cfd`).
    ///   - output: Receives the line.
    public func appendLine(of event: WatchEvent, connection: Int, to output: inout ByteWriter) {
        let key = UnsafeRawBufferPointer(rebasing: keys.unsafeBytes[event.key]).bytes
        switch event.kind {
        case .fetched(let status):
            output.append("type=item_get key=")
            output.append(percentEncoded: key)
            output.append(" status=")
            output.append(status)
        case .stored(let status, let command):
            output.append("type=item_store key=")
            output.append(percentEncoded: key)
            output.append(" status=")
            output.append(status)
            output.append(" cmd=")
            output.append(command)
            output.append(" ttl=")
            output.append(decimal: UInt64(max(0, event.secondsToLive)))
        case .deleted(let command):
            output.append("type=deleted key=")
            output.append(percentEncoded: key)
            output.append(" cmd=")
            output.append(command)
        }
        output.append(" clsid=")
        output.append(decimal: UInt64(event.slabClass))
        if event.kind.mask != .deletions {
            output.append(" cfd=")
            output.append(decimal: UInt64(max(0, connection)))
        }
        output.append(" size=")
        output.append(decimal: UInt64(event.size))
        output.append(UInt8(ascii: "\n"))
    }
}
