// Identifiers and storage for the connections whose replies the router keeps in order.

/// Identifies a client connection or an incoming link within one event loop.
///
/// It is an index plus a generation count. A slow request can safely keep the number of a closed
/// connection, because it never matches a new connection that reuses the index.
public struct ConnectionNumber: Hashable, Comparable, Sendable {
    let place: Int32
    /// The generation: how many connections used this index before.
    let generation: UInt32

    /// A number that no open connection has, for a request without a client.
    package static let nobody = ConnectionNumber(place: 0, generation: .max)

    /// Orders numbers by index and then by generation.
    public static func < (one: ConnectionNumber, other: ConnectionNumber) -> Bool {
        (one.place, one.generation) < (other.place, other.generation)
    }
}

/// The reply queues of an event loop's connections, allocated on demand.
///
/// This type is public only to work around a Swift 6.3 crash, which occurs when a public setter
/// must call a non-public `deinit`.
public struct ConnectionTable: ~Copyable {
    /// Each queue is allocated separately, so that adding one does not move the others.
    private var places: [UnsafeMutablePointer<ReplyQueue>] = []
    private var free: [Int32] = []
    /// The number of pending replies at which a connection pauses.
    var slotLimit = ReplyQueue.slotLimit
    /// A counter that the queues update; see ``heldBytes``.
    private let held = UnsafeMutablePointer<Int>.allocate(capacity: 1)

    init() { held.initialize(to: 0) }

    deinit {
        held.deallocate()
        for place in places {
            place.deinitialize(count: 1)
            place.deallocate()
        }
    }

    /// The total size of the replies that wait for an earlier reply to the same client.
    var heldBytes: Int { held.pointee }

    /// The queues of all open connections.
    var queues: [UnsafeMutablePointer<ReplyQueue>] { places.filter { $0.pointee.client != 0 } }

    /// Allocates a queue for a connection.
    mutating func open(_ client: UInt, isPeer: Bool) -> ConnectionNumber {
        precondition(client != 0, "the client identifier must not be 0")
        if let place = free.popLast() {
            let queue = places[Int(place)]
            let number = ConnectionNumber(
                place: place, generation: queue.pointee.number.generation &+ 1)
            queue.pointee = ReplyQueue(client, number, isPeer: isPeer)
            queue.pointee.heldBytes = held
            queue.pointee.slotLimit = slotLimit
            return number
        }
        let number = ConnectionNumber(place: Int32(places.count), generation: 0)
        let queue = UnsafeMutablePointer<ReplyQueue>.allocate(capacity: 1)
        queue.initialize(to: ReplyQueue(client, number, isPeer: isPeer))
        queue.pointee.heldBytes = held
        queue.pointee.slotLimit = slotLimit
        places.append(queue)
        return number
    }

    /// Releases a connection's queue and its buffered replies.
    mutating func close(_ number: ConnectionNumber) {
        guard let queue = find(number) else { return }
        held.pointee -= queue.pointee.keptBytes
        queue.pointee = ReplyQueue(0, number)
        free.append(number.place)
    }

    /// Returns a connection's queue, or nil if the connection has been closed.
    @inline(__always)
    func find(_ number: ConnectionNumber) -> UnsafeMutablePointer<ReplyQueue>? {
        // A loop that has never had a connection can still send requests for `nobody`.
        guard places.indices.contains(Int(number.place)) else { return nil }
        let queue = places[Int(number.place)]
        return queue.pointee.number == number && queue.pointee.client != 0 ? queue : nil
    }
}

extension ConnectionNumber {
    /// The number as one word, for modules that do not know this type.
    var bits: UInt64 { UInt64(generation) << 32 | UInt64(UInt32(bitPattern: place)) }

    init(bits: UInt64) {
        self.init(place: Int32(truncatingIfNeeded: bits), generation: UInt32(bits >> 32))
    }
}
