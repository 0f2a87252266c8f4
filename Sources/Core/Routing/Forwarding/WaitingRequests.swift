// Requests that arrived before their link to another node was open.
internal import Primitives

/// The requests waiting for a link to open, oldest first.
struct WaitingRequests {
    /// The maximum number and total size of waiting requests.
    static let (countLimit, bytesLimit) = (1_024, 4 << 20)

    private(set) var items: [(request: PendingRequest, text: [UInt8])] = []
    private var bytes = 0

    /// True if no more requests can be added.
    var isFull: Bool { items.count >= Self.countLimit || bytes >= Self.bytesLimit }

    /// Queues a request until the link opens.
    mutating func add(_ request: PendingRequest, _ text: UnsafeRawBufferPointer) {
        items.append((request, Array(text)))
        bytes += text.count
    }

    /// Removes and returns the requests that have timed out, which are always at the front.
    mutating func takeOverdue(at now: Instant) -> [(request: PendingRequest, text: [UInt8])] {
        let overdue = Array(items.prefix { $0.request.deadline <= now })
        guard !overdue.isEmpty else { return [] }
        for (_, text) in overdue { bytes -= text.count }
        items.removeFirst(overdue.count)
        return overdue
    }

    /// Returns true if a waiting request is on the same connection as `request` and may share a
    /// key.
    func hasBeside(_ request: PendingRequest) -> Bool {
        items.contains { $0.request.mayConflict(request) }
    }
}
