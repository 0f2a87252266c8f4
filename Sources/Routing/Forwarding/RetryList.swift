// Requests that were not executed because the table had just changed: sent again, to whom the
// newer table names.
//
// An owner that refuses gives the request back with its refusal, so a home node keeps no copy of
// what it forwards. Two moments are bridged: the home node's table is older than the owner's (the
// key has moved), and the new owner may not serve the arc yet, since the former one might (the
// change is not settled). What has no answer is never sent again.
//
// Commands of one connection on one key keep their order: what changes an item is sent again when
// nothing else of them is under way, and what came behind it after it was answered. A read behind
// it that its owner has executed meanwhile is a miss: it has not seen the change.
internal import Primitives

/// A request that waits to be sent again.
struct Retry: Sendable {
    let request: PendingRequest
    let text: [UInt8]
    /// It is not sent before this moment.
    let due: Instant
    /// Nor is it before the loop has the table of this epoch.
    let epoch: UInt64
}

/// The requests of a loop that wait to be sent again, those of one connection on one key in the
/// order of their commands.
struct RetryList {
    /// Requests and bytes that wait, at most; more fail at once.
    private static let (limit, bytesLimit) = (1_024, 4 << 20)

    private(set) var waiting: [Retry] = []
    private var bytes = 0

    var isEmpty: Bool { waiting.isEmpty }

    /// Keeps a request; returns false if there is no room.
    mutating func add(_ retry: Retry) -> Bool {
        guard waiting.count < Self.limit, bytes + retry.text.count <= Self.bytesLimit else {
            return false
        }
        // One that was refused again has others behind it. A part of a line may share its keys with
        // any of them, so that all of a connection stand in the order of their commands.
        let place =
            waiting.firstIndex {
                $0.request.connection == retry.request.connection
                    && $0.request.slot > retry.request.slot
            } ?? waiting.count
        waiting.insert(retry, at: place)
        bytes += retry.text.count
        return true
    }

    /// Takes the requests that wait although this later one, maybe on the same key, was executed.
    mutating func take(before request: PendingRequest) -> [PendingRequest] {
        take { retry, _ in request.follows(retry.request) }.map(\.request)
    }

    /// Returns true if a request waits that came before this one and may be on the same key.
    func holds(before request: PendingRequest) -> Bool {
        waiting.contains { request.follows($0.request) }
    }

    /// Takes those that may be sent now, and those that have waited too long.
    ///
    /// - Parameters:
    ///   - now: The time.
    ///   - epoch: That of the loop's table.
    ///   - isBeside: Tells if something else of the same connection and key is under way.
    /// - Returns: Those, in their order.
    mutating func take(
        at now: Instant, epoch: UInt64, _ isBeside: (PendingRequest) -> Bool
    ) -> [Retry] {
        take { retry, earlier in
            if now >= retry.request.lastSending { return true }
            return retry.due <= now && retry.epoch <= epoch
                && !earlier.contains { retry.request.follows($0.request) }
                && !isBeside(retry.request)
        }
    }

    /// Takes those that `isWanted` says, which is also told all that stand before each.
    private mutating func take(
        _ isWanted: (Retry, ArraySlice<Retry>) -> Bool
    ) -> [Retry] {
        let wanted = waiting.indices.map { isWanted(waiting[$0], waiting[..<$0]) }
        guard wanted.contains(true) else { return [] }
        let taken = waiting.indices.filter { wanted[$0] }.map { waiting[$0] }
        waiting = waiting.indices.filter { !wanted[$0] }.map { waiting[$0] }
        for retry in taken { bytes -= retry.text.count }
        return taken
    }
}
