// The restrictions that a node's threads share: its own, and those of the keys' owners.
package import Primitives
internal import Synchronization

/// The things that a node denies its clients, because of its own settings or the owners'.
package final class SharedRestrictions: Sendable {
    /// The time for which an owner's restriction outlasts its last report.
    ///
    /// A new process reports its restrictions only once it has joined, so a restart must not lift
    /// them meanwhile.
    private static let lingering: Duration = .seconds(3)

    private struct Restriction {
        var isOwn = false
        var isInherited = false
        var inheritedUntil = Instant(nanoseconds: .min)

        mutating func inherit(_ isReported: Bool, at now: Instant) {
            if isReported { inheritedUntil = now.advanced(by: SharedRestrictions.lingering) }
            isInherited = now < inheritedUntil
        }
    }

    private let flushes = Mutex(Restriction())
    private let keyNames = Mutex(Restriction())

    /// Creates a set without restrictions.
    package init() {}

    /// True if this node's own settings refuse flushes (`--disable-flush-all`).
    package var refusesFlushes: Bool {
        get { flushes.withLock { $0.isOwn } }
        set { flushes.withLock { $0.isOwn = newValue } }
    }

    /// True if this node's own settings hide key names (`--redact-keys`).
    package var redactsKeys: Bool {
        get { keyNames.withLock { $0.isOwn } }
        set { keyNames.withLock { $0.isOwn = newValue } }
    }

    /// True if neither this node nor, for a node of weight 0, an owner refuses flushes.
    package var allowsFlushes: Bool { flushes.withLock { !$0.isOwn && !$0.isInherited } }
    /// True if neither this node nor, for a node of weight 0, an owner hides key names.
    package var showsKeys: Bool { keyNames.withLock { !$0.isOwn && !$0.isInherited } }

    /// Adopts what the owners report now.
    package func inherit(refusesFlushes: Bool, redactsKeys: Bool, at now: Instant) {
        flushes.withLock { $0.inherit(refusesFlushes, at: now) }
        keyNames.withLock { $0.inherit(redactsKeys, at: now) }
    }
}
