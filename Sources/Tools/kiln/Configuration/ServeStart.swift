import Admin
import ArgumentParser
import CLinux
import CacheNode
import Console
import Glibc
import Logging
internal import NodeControl
import NodeTransport
import NodeViews
internal import Placement

/// Starts a node from the `kiln serve` command line, the environment and the configuration file.
struct ServeStart {
    let command: ServeCommand
    /// The arguments after `serve`, rewritten by ``ServeArguments``.
    let arguments: [String]
    let environment: [String: String]
    /// False for a near node that serves clients only on its Unix socket.
    var hasClientPort = true
    /// A near node's defaults, as arguments.
    var defaults: [String] = []

    /// Prepares to start a node, and captures the process's environment variables.
    ///
    /// - Parameters:
    ///   - command: The parsed command line.
    ///   - arguments: The unparsed arguments of `command`; nil to use those of this process.
    init(command: ServeCommand, arguments: [String]? = nil) {
        self.command = command
        self.arguments = arguments ?? Array(ServeArguments.ofThisProcess.dropFirst())
        environment = Self.variables()
    }

    /// Runs the node until it is stopped.
    func run() throws {
        CacheNodeMain.rememberSettingsFiles()
        do { try serve() } catch let error as NodeError {
            printError("kiln: \(error)")
            Self.fallBack(because: "\(error)")
            throw ExitCode(error.exitCode)
        } catch {
            Self.fallBack(because: ServeCommand.message(for: error))
            throw error
        }
    }

    /// Returns to the previous executable and settings if this start is part of `kiln restart`.
    private static func fallBack(because reason: String) {
        let reason = reason.isEmpty ? "the new process has failed; see the log" : reason
        if let failure = CacheNodeMain.fallBack(because: reason) { printError("kiln: \(failure)") }
    }

    private func serve() throws {
        var command = command
        var settings: ServeSettings?
        if ServeSettings.hasLayers(arguments: arguments, environment: environment) {
            let read = try Self.checked(readSettings())
            command = try ServeCommand.parse(read.arguments)
            settings = read
        }
        var node = try command.nodeConfiguration(cores: Self.cores)
        if !hasClientPort { node.listen = [] }
        let verbosity = LogVerbosity(node.verbosity)
        let format = command.process.logFormat ?? .automatic
        let logger = Logger(label: "kiln") { _ in NodeLog(verbosity: verbosity, format: format) }
        var warnings = settings?.warnings ?? []
        // Add warnings only for a valid configuration, because an invalid one fails with an error
        // below.
        if (try? node.validate()) != nil { warnings += Self.warnings(for: node) }
        if let warning = Build.warning { warnings.append(warning) }
        for warning in warnings { logger.warning("\(warning)") }
        var inForce = settings ?? readSettings()
        let unused: Set<String> = hasClientPort ? [] : ["listen", "port"]
        RunningSettings.record(inForce.runningRows(without: unused, logFormat: format))
        let code = try CacheNodeMain.run(
            node, verbosity: verbosity, logger: logger,
            http: { node, sockets, logger in
                try AdminServer.serve(node, sockets: sockets, logger: logger)
            }
        ) {
            guard let before = settings else {
                logger.notice("reloading only credentials: there is no configuration file")
                return nil
            }
            let after = readSettings()
            guard let (node, applied) = reload(from: before, to: after, logger) else { return nil }
            settings = after
            inForce.adopt(applied, from: after)
            RunningSettings.record(inForce.runningRows(without: unused, logFormat: format))
            return node
        }
        if code != 0 { throw ExitCode(code) }
    }

    private func readSettings() -> ServeSettings {
        ServeSettings(arguments: arguments, environment: environment, defaults: defaults)
    }

    /// Returns `settings` if they are valid; otherwise prints the problems and exits with code 78.
    static func checked(_ settings: ServeSettings) throws -> ServeSettings {
        guard settings.problems.isEmpty else {
            for problem in settings.problems { printError("kiln: \(problem)") }
            throw ExitCode(78)
        }
        return settings
    }

    /// The number of CPU cores that this process may use.
    static var cores: Int { ResourceLimits.current.cores }

    /// Returns warnings about settings that are valid but probably not what the operator wants.
    static func warnings(for node: NodeConfiguration) -> [String] {
        let prefixes = [
            ("--hot-keys-policy", node.hotKeyRules.map(\.prefix)),
            ("--fill-wait", node.fillRules.map(\.prefix)),
            ("--usage-prefix", node.usagePrefixes.map(\.bytes)),
        ]
        var warnings = ResourceLimits.current.warnings(for: node)
        warnings += ExpiredCertificates.warnings(for: node)
        if node.cluster?.ring.backups.prefixes.contains([]) == true {
            warnings.append("--backup \(BackupCommand.costOfAllKeys)")
        }
        if let cluster = node.cluster, cluster.weight == 0, cluster.guest == nil,
            node.unixSocketPath != nil
        {
            warnings.append(
                "a member with --weight 0 shares no memory at its Unix socket; for that, run"
                    + " `kiln near`")
        }
        return warnings
            + prefixes.filter { $0.1.joined().contains(UInt8(ascii: "*")) }.map {
                "\($0.0) takes a prefix, not a pattern: its * matches only a literal *"
            }
    }

    /// Returns the process's environment variables.
    ///
    /// Using Foundation for this would add 0.4 MB to a node's memory.
    static func variables() -> [String: String] {
        var variables: [String: String] = [:]
        guard var entry = kiln_environment() else { return [:] }
        while let text = entry.pointee {
            let parts = String(cString: text).split(
                separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            if parts.count == 2 { variables[String(parts[0])] = String(parts[1]) }
            entry += 1
        }
        return variables
    }

    // MARK: Reloading

    /// Options that can change while a node runs; all others need a restart.
    static let liveOptions = [
        "verbose", "memory-limit", "conn-limit", "idle-timeout", "enable-shutdown",
        "disable-flush-all", "disable-dumping", "disable-watching", "tls-cert", "tls-key",
        "tls-ca", "tls-verify", "tls-min-version", "tls-ciphers", "peer-tls-cert", "peer-tls-key",
        "peer-tls-ca", "peer-tls-mode", "tls-mode", "auth-mode", "backup-reserve",
        "auto-backup", "wildcard-delete", "fill-wait",
    ]

    /// Validates the reloaded settings, logs what changed, and returns the new configuration.
    ///
    /// Returns nil if the settings are invalid or no change can be applied without a restart.
    private func reload(
        from before: ServeSettings, to after: ServeSettings, _ logger: Logger
    ) -> (NodeConfiguration, applied: [String])? {
        var problems = after.problems.map(\.description)
        var configuration: NodeConfiguration?
        do {
            let node = try after.nodeConfiguration(cores: Self.cores)
            try node.validate()
            configuration = node
        } catch {
            problems.append(ServeCommand.message(for: error))
        }
        guard problems.isEmpty, let configuration else {
            for problem in problems { logger.error("settings not reloaded: \(problem)") }
            return nil
        }
        for warning in Self.warnings(for: configuration) { logger.warning("\(warning)") }
        let changed = after.changes(since: before)
        // A reload cannot turn TLS on or off, for clients or between nodes, and cannot switch
        // between certificates and the cluster key.
        let former = try? before.nodeConfiguration(cores: Self.cores)
        let isTLSKept = former?.tls != nil && configuration.tls != nil
        let areAccountsKept = former?.authFile != nil && configuration.authFile != nil
        let proof = former?.cluster?.linkProof
        let isPeerTLSKept = proof != nil && proof == configuration.cluster?.linkProof
        func isLive(_ name: String) -> Bool {
            Self.liveOptions.contains(name) && (isPeerTLSKept || !name.hasPrefix("peer-tls-"))
                && (isTLSKept || !name.hasPrefix("tls-"))
                && (areAccountsKept || name != "auth-mode")
        }
        let applied = changed.filter(isLive)
        let waiting = changed.filter { !isLive($0) }
        logger.notice(
            "settings reloaded",
            metadata: [
                "changed": "\(applied.isEmpty ? "nothing" : applied.joined(separator: " "))",
                "needs_restart": "\(waiting.isEmpty ? "nothing" : waiting.joined(separator: " "))",
            ])
        return applied.isEmpty ? nil : (configuration, applied)
    }
}
