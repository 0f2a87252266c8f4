// Connections whose replies the router keeps in order, and their places in its memory.

/// The number of a client's connection, or of another node's, among those of one loop.
///
/// Requests name their connection by it, however long they take: the number of a closed connection
/// means nobody, although another one may have taken its place.
public struct ConnectionNumber: Hashable, Comparable, Sendable {
    let place: Int32
    /// The number of connections that had the place before.
    let life: UInt32

    /// Compares two places; of one place, the later connection is the higher one.
    public static func < (one: ConnectionNumber, other: ConnectionNumber) -> Bool {
        (one.place, one.life) < (other.place, other.life)
    }
}

/// The queues of all connections that have needed one.
///
/// Public for its `deinit` alone: Swift 6.3 crashes where a public setter has to call a hidden one.
public struct ConnectionTable: ~Copyable {
    /// Each at an address of its own, so that opening one moves no other.
    private var places: [UnsafeMutablePointer<ReplyQueue>] = []
    private var free: [Int32] = []

    init() {}

    deinit {
        for place in places {
            place.deinitialize(count: 1)
            place.deallocate()
        }
    }

    /// The queues of all open connections.
    var queues: [UnsafeMutablePointer<ReplyQueue>] { places.filter { $0.pointee.client != 0 } }

    /// Gives a connection a queue.
    mutating func open(_ client: UInt, isPeer: Bool) -> ConnectionNumber {
        precondition(client != 0, "0 stands for no client")
        if let place = free.popLast() {
            let queue = places[Int(place)]
            let number = ConnectionNumber(place: place, life: queue.pointee.number.life &+ 1)
            queue.pointee = ReplyQueue(client, number, isPeer: isPeer)
            return number
        }
        let number = ConnectionNumber(place: Int32(places.count), life: 0)
        let queue = UnsafeMutablePointer<ReplyQueue>.allocate(capacity: 1)
        queue.initialize(to: ReplyQueue(client, number, isPeer: isPeer))
        places.append(queue)
        return number
    }

    /// Frees the place of a connection and all that was kept for it.
    mutating func close(_ number: ConnectionNumber) {
        guard let queue = find(number) else { return }
        queue.pointee = ReplyQueue(0, number)
        free.append(number.place)
    }

    /// Returns the queue of a connection; nil if that has been closed.
    @inline(__always)
    func find(_ number: ConnectionNumber) -> UnsafeMutablePointer<ReplyQueue>? {
        let queue = places[Int(number.place)]
        return queue.pointee.number == number && queue.pointee.client != 0 ? queue : nil
    }
}
