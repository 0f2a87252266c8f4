// A simulated lock client. It sends requests to random nodes, holds a lock for a while, and tracks
// how long it is guaranteed to hold it.

import ControlPlane

/// A lock client and its outstanding request.
struct LockClient {
    /// The number of lock clients in a run, and the number of locks they compete for.
    static let count = 6
    static let lockCount = 2
    /// The first ticket number reserved for lock clients.
    static let firstTicket: UInt64 = 1 << 40

    enum Step {
        case acquire, renew, release
    }

    /// Increases with every state change, which cancels events scheduled for an earlier state.
    var sequence = 0
    /// The outstanding step, with its start time, its ticket and the process it was sent to.
    var step: Step?
    var askedAt: Int64 = 0
    var ticket: UInt64 = 0
    var machine = 0
    var bootID: UInt64 = 0

    /// The lock that the client wants or holds, and the client's ID for the request.
    var lock = 0
    var request = ""
    var seconds = 1
    var waitMilliseconds = 0
    /// The fencing token; 0 if the client has none.
    var token: UInt64 = 0
    /// The time until which the client is guaranteed to hold the lock; 0 if it is not.
    var end: Int64 = 0
    /// The value that `end` had when the client released the lock.
    var hadUntil: Int64 = 0
    /// The number of renewals still to come.
    var renewals = 0
    /// True if the current request is not a retry.
    var isFirstTry = true
    /// The clients that were already queued when this one asked, as of table `epoch`.
    var before: [LockCaller] = []
    var epoch: UInt64 = 0
}

/// A request about a lock on its way to a node.
struct LockOrder {
    var ticket: UInt64
    var machine: Int
    var bootID: UInt64
    /// The request; nil if the client has disconnected.
    var request: LockRequest?
}

/// The observer's record of the locks.
struct LockLedger {
    /// The request that got each token, by lock; one log entry may expire several locks.
    private var owners = Array(repeating: [UInt64: String](), count: LockClient.lockCount)
    /// The highest token that any client has used, by lock.
    private var highest = Array(repeating: UInt64(0), count: LockClient.lockCount)
    /// The time of the last grant of any lock.
    var lastGrant: Int64 = 0

    /// Records a grant and checks that its token was not given to another request.
    mutating func granted(_ token: UInt64, to client: LockClient) throws(Finding) {
        let owner = owners[client.lock][token, default: client.request]
        guard owner == client.request else {
            throw Finding(
                "a token has one holder",
                "\(token) was given to \(owner) and \(client.request)")
        }
        owners[client.lock][token] = owner
    }

    /// Records that a client now holds a lock and checks that no other client does.
    mutating func began(
        _ client: LockClient, among clients: [LockClient], at now: Int64
    ) throws(Finding) {
        for other in clients where other.lock == client.lock && other.request != client.request {
            guard other.end <= now else {
                throw Finding(
                    "one holder at a time",
                    "\(other.request) with token \(other.token) until \(other.end / 1_000) us, and"
                        + " \(client.request) with \(client.token)")
            }
        }
        guard client.token >= highest[client.lock] else {
            throw Finding(
                "tokens rise", "\(client.token) comes after \(highest[client.lock])")
        }
        highest[client.lock] = client.token
        lastGrant = now
    }
}
