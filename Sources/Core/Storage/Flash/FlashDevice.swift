// The interface between the shards and a node's flash file, which is either real or simulated.
public import Primitives

/// A node's log of evicted values.
///
/// No call waits for the device.
public protocol FlashDevice: AnyObject, Sendable {
    /// The log's current positions.
    var log: FlashLog { get }
    /// The sweep that is under way; see ``FlashSpace/sweep``.
    var sweep: FlashSweep? { get }
    /// The sizes of the values that eviction writes; at most ``FlashPlace/largestBytes``.
    var valueBytes: ClosedRange<Int> { get }
    /// True while a read has taken longer than ``FlashRead/timeout``.
    var isStalled: Bool { get }
    /// The time for which a scan waits for the stalled device before it drops the values.
    var stallLimit: Duration { get }

    /// Adds a value to the log and returns its position; nil if the device is too far behind.
    func append(_ value: UnsafeRawBufferPointer) -> UInt64?
    /// Starts a read, whose ``FlashResult`` goes to the read's event loop.
    ///
    /// - Returns: False if the device is stalled, or too many reads are waiting.
    func read(_ request: FlashRead) -> Bool
    /// Starts to copy values to the head; each shard has one such batch at a time.
    ///
    /// The batch's event loop gets a ``FlashMove`` for each value once all have been written.
    func move(_ batch: [FlashRead])
    /// Takes a shard's report on the sweep; see ``FlashSpace/add(_:)``.
    func report(_ tally: FlashTally)
    /// Says that the last sweep's counts are old; see ``FlashSpace/recount()``.
    func recount()
}

/// A request for a value on flash.
public struct FlashRead: Sendable {
    /// The time for which a reply waits for a value, well below the timeouts of peers and clients.
    public static let timeout = Interval.milliseconds(500)

    /// The key of the value's item.
    public let key: [UInt8]
    /// The value's location.
    public let place: FlashPlace
    /// The event loop that gets the result, modulo the number of loops.
    public let loop: Int
    /// The reply that waits for the value, and the value's number in it; nil if none does.
    public let ticket: (reply: UInt64, gap: Int)?

    /// Creates a request.
    public init(key: [UInt8], _ place: FlashPlace, loop: Int, ticket: (UInt64, Int)? = nil) {
        (self.key, self.place, self.loop, self.ticket) = (key, place, loop, ticket)
    }
}

/// The outcome of a read.
public struct FlashResult: Sendable {
    /// The request.
    public let read: FlashRead
    /// The value; nil if it is lost.
    public let value: [UInt8]?

    /// Checks the bytes that the device has returned, which are empty after an error.
    public init(_ read: FlashRead, _ bytes: UnsafeRawBufferPointer) {
        self.read = read
        value = read.place.matches(bytes) ? Array(bytes) : nil
    }
}
