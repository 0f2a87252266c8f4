// Times, keys and nodes shared by this module's tests.
import Primitives
import Testing

@testable import Coherence

/// Returns the instant this many milliseconds after the clock's start.
func at(_ milliseconds: Double) -> Instant {
    Instant(nanoseconds: Int64((milliseconds * 1_000_000).rounded()))
}

/// Returns the instant this many nanoseconds after `moment`.
func + (moment: Instant, nanoseconds: Int64) -> Instant {
    Instant(nanoseconds: moment.nanoseconds + nanoseconds)
}

/// Milliseconds as nanoseconds.
func milliseconds(_ count: Int64) -> Int64 { count * 1_000_000 }

/// A serve lease that is longer than any test.
let always = Instant(nanoseconds: .max / 2)

let (ann, bob, cid) = (NodeID(1), NodeID(2), NodeID(3))
let (apple, pear) = (KeyHash(value: 0xA), KeyHash(value: 0xB))

/// Returns a command identified by its ticket.
func command(_ ticket: UInt64, bytes: Int = 1) -> QueuedCommand {
    QueuedCommand(
        ticket: ticket, bytes: [UInt8](repeating: 0, count: bytes), key: [1], deadline: always)
}

extension ReadSessions {
    /// Sessions of a node that began long ago.
    static func settled() -> ReadSessions {
        ReadSessions(bootID: 1, at: Instant(nanoseconds: -milliseconds(10_000)))
    }

    /// Renews the lease of a holder's first process and returns the session number, or 0 if
    /// refused.
    mutating func give(
        _ id: NodeID, bootID: UInt64 = 1, session: UInt64 = 0, at now: Instant,
        until serveUntil: Instant = always
    ) -> UInt64 {
        renew(id, bootID: bootID, session: session, at: now, serveUntil: serveUntil)?.session ?? 0
    }
}

extension RemoteCopies {
    /// Registers a fetch of the key with these bytes.
    mutating func register(
        _ key: [UInt8], _ hash: KeyHash, owner: Int32 = 1, session: UInt64 = 7,
        isOfArc: Bool = false, at now: Instant
    ) -> UInt64? {
        register(
            key.span.bytes, hash, owner: owner, session: session, isOfArc: isOfArc, at: now)
    }

    /// Registers a fetch that there is room for.
    mutating func fetch(
        _ key: [UInt8], _ hash: KeyHash, owner: Int32 = 1, session: UInt64 = 7, at now: Instant
    ) throws -> UInt64 {
        let number = register(key, hash, owner: owner, session: session, at: now)
        return try #require(number)
    }

    /// The session of a key's copy; nil where there is none.
    func session(_ key: [UInt8], _ hash: KeyHash) -> UInt64? {
        find(key.span.bytes, hash)?.session
    }
}
