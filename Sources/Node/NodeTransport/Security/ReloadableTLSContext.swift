// The certificates for client connections, which can be reloaded while the node runs.
package import Primitives
internal import Synchronization
package import TLS

/// Holds the TLS contexts for new connections; open connections keep the context they started with.
package final class ReloadableTLSContext: Sendable {
    private struct Current {
        let settings: TLSSettings
        /// One context for each client certificate policy.
        ///
        /// This prevents a session that started under one policy from being resumed under a
        /// stricter one.
        let contexts: [TLSSettings.ClientCheck: TLSContext]
        let since: Instant
    }

    /// The client certificate policies of listeners that override the default.
    private let checks: [TLSSettings.ClientCheck]
    /// The most recently requested settings, kept for a retry if their files were not readable.
    private let wanted: Mutex<TLSSettings>
    private let current: Mutex<Current>

    /// Loads the certificate files; the node must not start if this throws.
    package init(
        _ settings: TLSSettings, checks: [TLSSettings.ClientCheck] = [], at now: Instant
    ) throws(NodeError) {
        self.checks = checks
        wanted = Mutex(settings)
        current = Mutex(try Self.read(settings, checks, at: now))
    }

    /// Returns the context for a new connection.
    ///
    /// `check` is the listener's client certificate policy, or nil for the node's default.
    package func context(_ check: TLSSettings.ClientCheck?) -> TLSContext {
        current.withLock { current in
            guard let context = current.contexts[check ?? current.settings.clientCheck] else {
                preconditionFailure("no TLS context for the listener's client certificate policy")
            }
            return context
        }
    }

    /// The time at which the files were last read.
    package var since: Instant { current.withLock { $0.since } }

    /// The settings currently in use.
    package var settings: TLSSettings { current.withLock { $0.settings } }

    /// Reloads the files in `settings`, if given, or the last requested files.
    ///
    /// On failure the current contexts stay in use, and the next reload tries the same files again.
    package func reload(_ settings: TLSSettings? = nil, at now: Instant) throws(NodeError) {
        let wanted = self.wanted.withLock { wanted in
            wanted = settings ?? wanted
            return wanted
        }
        let next = try Self.read(wanted, checks, at: now)
        current.withLock { $0 = next }
    }

    private static func read(
        _ settings: TLSSettings, _ checks: [TLSSettings.ClientCheck], at now: Instant
    ) throws(NodeError) -> Current {
        var contexts: [TLSSettings.ClientCheck: TLSContext] = [:]
        do throws(TLSError) {
            for check in [settings.clientCheck] + checks where contexts[check] == nil {
                var own = settings
                own.clientCheck = check
                contexts[check] = try TLSContext(own, isServer: true)
            }
        } catch { throw .tls(error) }
        return Current(settings: settings, contexts: contexts, since: now)
    }
}
