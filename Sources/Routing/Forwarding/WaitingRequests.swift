// Requests that came before a link to another node was open.
internal import Primitives

/// Requests that wait for their link, the oldest first.
struct WaitingRequests {
    /// The number that may wait, and that of their bytes.
    static let (countLimit, bytesLimit) = (1_024, 4 << 20)

    private(set) var items: [(request: PendingRequest, text: [UInt8])] = []
    private var bytes = 0

    /// True if no more may wait.
    var isFull: Bool { items.count >= Self.countLimit || bytes >= Self.bytesLimit }

    /// Keeps a request until the link is open.
    mutating func add(_ request: PendingRequest, _ text: UnsafeRawBufferPointer) {
        items.append((request, Array(text)))
        bytes += text.count
    }

    /// Takes those whose time is over: they came in its order.
    mutating func takeOverdue(at now: Instant) -> [PendingRequest] {
        let overdue = items.prefix { $0.request.deadline <= now }
        guard !overdue.isEmpty else { return [] }
        for (_, text) in overdue { bytes -= text.count }
        items.removeFirst(overdue.count)
        return overdue.map(\.request)
    }

    /// Returns true if one of them is of the same connection as `request`, and maybe on the same
    /// key.
    func hasBeside(_ request: PendingRequest) -> Bool {
        items.contains { $0.request.isBeside(request) }
    }
}
