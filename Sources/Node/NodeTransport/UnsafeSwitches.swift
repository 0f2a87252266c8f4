// Switches that disable safety rules, to verify that the tests detect the resulting bugs: `make
// torture` must fail with each rule disabled.
internal import Coherence
package import ControlPlane
internal import Glibc
package import Logging
package import Placement
internal import Primitives
internal import SWIM

/// The guarantees that this node deliberately breaks for a test.
///
/// Only test builds have these switches (`KILN_TEST_SWITCHES` in Package.swift). They can be set
/// only through ``variable``, not through a file or an option, and the node logs that they are set.
/// Each switch is checked where its rule is enforced, off the path of most requests.
package struct UnsafeSwitches: OptionSet, Sendable {
    /// The environment variable that holds a comma-separated list of switch names.
    package static let variable = "UNSAFE_FOR_TESTS_ONLY_KILN"

    package let rawValue: UInt16

    package init(rawValue: UInt16) { self.rawValue = rawValue }

    /// Serve keys without a valid serve lease, and without waiting after a change of owner.
    static let servesWithoutLease = UnsafeSwitches(rawValue: 1)
    /// Acknowledge a write while other nodes may still serve copies of the old value.
    package static let answersBeforeRound = UnsafeSwitches(rawValue: 2)
    /// Serve cached copies of other nodes' items after their read lease has ended.
    package static let servesOldCopies = UnsafeSwitches(rawValue: 4)
    /// Serve items from an earlier epoch.
    static let ignoresEpochs = UnsafeSwitches(rawValue: 8)
    /// Execute forwarded requests after their deadline.
    package static let ignoresDeadlines = UnsafeSwitches(rawValue: 16)
    /// Accept writes with an outdated fencing token.
    package static let ignoresFences = UnsafeSwitches(rawValue: 32)

    /// Readmit flapping nodes quickly, without lengthening their quarantine each time.
    ///
    /// Without this, a long test would soon have few owners left. Nodes that acknowledged an
    /// invalidation late may also cache hot keys again almost immediately.
    static let forgivesAtOnce = UnsafeSwitches(rawValue: 64)

    /// Use the peer protocol of the previous release, and announce a lower release number.
    package static let usesPreviousProtocol = UnsafeSwitches(rawValue: 128)

    /// Start each epoch with the shards' version counters nearly exhausted.
    static let hasFewVersions = UnsafeSwitches(rawValue: 256)

    /// Follow the clients after two seconds, and learn again soon after an outage.
    package static let followsQuickly = UnsafeSwitches(rawValue: 1 << 12)
    /// Move every value to flash before a command uses it.
    package static let forcesFlash = UnsafeSwitches(rawValue: 1 << 13)
    /// Owe flushes in place of all but about 16 deletes.
    package static let hasSmallLedger = UnsafeSwitches(rawValue: 1 << 9)

    #if KILN_TEST_SWITCHES
        private static let names: [(String, UnsafeSwitches)] = [
            ("serve-without-lease", .servesWithoutLease), ("follow-quickly", .followsQuickly),
            ("answer-before-round", .answersBeforeRound), ("old-copies", .servesOldCopies),
            ("ignore-epochs", .ignoresEpochs), ("ignore-deadlines", .ignoresDeadlines),
            ("ignore-fences", .ignoresFences), ("forgive-at-once", .forgivesAtOnce),
            ("former-protocol", .usesPreviousProtocol), ("few-versions", .hasFewVersions),
            ("force-flash", .forcesFlash), ("small-ledger", .hasSmallLedger),
        ]

        /// The switches that the environment sets; read once.
        package static let active: UnsafeSwitches = {
            guard let text = getenv(variable) else { return [] }
            let words = String(cString: text).split(separator: ",")
            return names.reduce(into: []) { active, entry in
                if words.contains(where: { $0 == entry.0 }) { active.insert(entry.1) }
            }
        }()
    #else
        /// No switches are available in this build.
        package static var active: UnsafeSwitches { [] }
    #endif

    /// Throws if switches are requested from a build that does not support them.
    ///
    /// Otherwise a test that relies on a switch would silently run without it.
    ///
    /// - Throws: ``NodeError/noTestSwitches(variable:)``.
    package static func check() throws(NodeError) {
        #if !KILN_TEST_SWITCHES
            guard getenv(variable) == nil else { throw .noTestSwitches(variable: variable) }
        #endif
    }

    /// Logs a warning that this node is unsafe, if any switch is set.
    package func announce(to logger: Logger) {
        guard !isEmpty else { return }
        logger.critical(
            """
            \(Self.variable) is set: this node deliberately breaks the cache's guarantees. Use \
            it only for testing
            """)
    }

    /// The value at which a shard's version counter starts in each epoch.
    package var firstCounter: UInt64 { contains(.hasFewVersions) ? Version.counterLimit - 100 : 0 }

    /// The range of times for which a node gets no hot-key copies after it has delayed writes.
    package var bans: ClosedRange<Int64> {
        contains(.forgivesAtOnce) ? 200_000_000...400_000_000 : ReadSessions.usualBans
    }

    /// Returns the serve lease to use, which is unlimited with `servesWithoutLease`.
    package func lease(_ lease: ServeLease) -> ServeLease {
        guard contains(.servesWithoutLease) else { return lease }
        // The loops add waits to the lease's end, which must not overflow.
        return ServeLease(end: Instant(nanoseconds: .max / 2), settled: .max, delivered: .max)
    }

    /// Returns the control plane settings to use, with short quarantines for `forgivesAtOnce`.
    package func settings(
        _ settings: ControlPlaneInstance.Settings
    ) -> ControlPlaneInstance.Settings {
        guard contains(.forgivesAtOnce) else { return settings }
        var settings = settings
        (settings.comebackMilliseconds, settings.comebackLimitMilliseconds) = (1_000, 2_000)
        return settings
    }

    /// Returns the topology to use; with `ignoresEpochs`, it accepts items of any version.
    package func topology(_ topology: Topology) -> Topology {
        guard contains(.ignoresEpochs) else { return topology }
        let records = topology.records.map {
            ArcRecord($0.mark, epoch: $0.epoch, minVersion: Version(value: 0))
        }
        let changed = try? Topology(
            epoch: topology.epoch, ring: topology.ring, members: topology.members,
            overrides: topology.overrides, records: records, handOffs: topology.handOffs)
        return changed ?? topology
    }
}

/// True in a test build, and inlined so that a release build's requests look up no switch.
@inlinable
package var hasUnsafeSwitches: Bool {
    #if KILN_TEST_SWITCHES
        true
    #else
        false
    #endif
}
