import ArgumentParser
import Console
import LoadGenerator
import Migration
import ToolClient

/// `kiln migrate`: moves from a memcached pool to Kiln, or back.
struct MigrateCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "migrate",
        abstract: "Move from a memcached pool to Kiln without losing the cached items.",
        discussion: """
            Copies the pool's items, most recently used first. Then, while you move the clients, \
            a change on either side deletes that key on the other, and a flush empties both. The \
            command says when it is safe to stop it with Ctrl-C. If it is interrupted, run it again.

            Kiln keeps only verified copies and the writes that no change in the pool can have \
            outdated. Anything else that it holds is deleted, so a first run requires an empty \
            Kiln or --delete-existing, and so does a run after the move is done. While both sides \
            have clients, a value can be stale, and locks and counters are not shared. See \
            docs/getting-started/migrating.md.
            """)

    @Option(
        help: ArgumentHelp(
            "All servers of the memcached pool, as your clients list them.",
            valueName: "host:port,..."))
    var from: [String]

    @OptionGroup var options: QueryOptions

    @Flag(help: "Copy, verify and exit. Deletes nothing in the pool.")
    var once = false

    @Flag(help: "Show the size, the time and what would not fit. Changes nothing.")
    var dryRun = false

    @Flag(help: "Move the clients back from Kiln to the pool. Copies nothing.")
    var back = false

    @Flag(help: "Start although Kiln already holds items (with --back: the pool), and delete them.")
    var deleteExisting = false

    @Option(help: ArgumentHelp("Items to copy per second, at most.", valueName: "items"))
    var rate = 50_000

    @Option(help: ArgumentHelp("MiB to copy per second, at most.", valueName: "MiB"))
    var bandwidth = 50

    @Option(
        help: ArgumentHelp(
            "Time without reads or writes after which the last client counts as gone.",
            valueName: "seconds"))
    var quietTime = 10.0

    @Option(
        help: ArgumentHelp(
            "Shortest rest between two passes, which list all keys to find unlogged changes.",
            valueName: "seconds"))
    var passInterval = 5.0

    @OptionGroup(title: "TLS and login for memcached") var pool: PoolSecurityOptions

    /// Returns the entries of `--from`.
    private func servers() throws -> [ServerTarget] {
        do { return try ServerList(from.joined(separator: ",")).addresses } catch {
            throw ValidationError(error.description)
        }
    }

    func validate() throws {
        let servers = try servers()
        guard (1...MigrationSettings.serverLimit).contains(servers.count) else {
            throw ValidationError("--from takes 1 through \(MigrationSettings.serverLimit) servers")
        }
        let names = servers.map(\.description)
        guard Set(names).count == names.count else {
            throw ValidationError("--from names a server twice")
        }
        guard !back || !dryRun else { throw ValidationError("--back has no --dry-run") }
        guard rate >= 1, (1...1_000_000).contains(bandwidth) else {
            throw ValidationError("--rate must be at least 1, and --bandwidth 1 through 1000000")
        }
        guard (0.1...86_400).contains(quietTime), (0.1...86_400).contains(passInterval) else {
            throw ValidationError(
                "--quiet-time and --pass-interval must be 0.1 through 86400 seconds")
        }
        guard (pool.fromUser == nil) == (pool.fromPasswordFile == nil) else {
            throw ValidationError("--from-user and --from-password-file must be given together")
        }
    }

    func run() throws {
        let servers = try servers()
        var settings = try reporting { () throws(ConsoleError) in
            let security = try pool.security
            let addresses = servers.map { $0.under(security) }
            return MigrationSettings(
                pool: addresses, kiln: try options.server.address(options.client))
        }
        settings.mode = dryRun ? .dryRun : once ? .once : .follow
        if back { settings.reverse() }
        settings.deletesExisting = deleteExisting
        settings.itemsPerSecond = rate
        settings.bytesPerSecond = bandwidth << 20
        settings.quietSeconds = quietTime
        settings.intervalSeconds = passInterval
        settings.printsJSON = options.output == .json
        do throws(MigrationError) { try Migration(settings).run() } catch {
            printError("kiln: \(error)")
            throw ExitCode(error.exitCode)
        }
    }
}

/// The counterpart of ``ClientSecurityOptions`` for the servers of `--from`.
struct PoolSecurityOptions: ParsableArguments {
    @Flag(help: "Use TLS. Implied by --from-ca-file, --from-cert and --from-key.")
    var fromTls = false

    @Option(help: ArgumentHelp("Like --ca-file.", valueName: "path"))
    var fromCaFile: String?

    @Option(help: ArgumentHelp("Like --cert.", valueName: "path"))
    var fromCert: String?

    @Option(help: ArgumentHelp("Like --key.", valueName: "path"))
    var fromKey: String?

    @Option(help: ArgumentHelp("Log in as this user of memcached's -Y file.", valueName: "name"))
    var fromUser: String?

    @Option(help: ArgumentHelp("File whose first line is that user's password.", valueName: "path"))
    var fromPasswordFile: String?

    var security: ClientSecurity {
        get throws(ConsoleError) {
            var options = ClientSecurityOptions()
            options.tls = fromTls
            options.authorities = fromCaFile
            options.certificate = fromCert
            options.key = fromKey
            options.user = fromUser
            options.passwordFile = fromPasswordFile
            return try options.security
        }
    }
}
