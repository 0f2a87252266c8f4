import ArgumentParser
import CacheNode
import Glibc
import NodeControl
import NodeTransport
import Placement
import TLS

/// A list of client addresses: `HOST[:PORT][,HOST[:PORT]]`.
struct ServerAddressList: ExplainedArgument {
    let addresses: [NodeAddress]

    init(reading text: String) throws(InvalidValue) {
        addresses = try NodeAddressList(reading: text, defaultPort: 11_211).addresses
    }
}

/// The options of a near node that connects to its cluster like a client.
struct NearOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "For `kiln near`: client addresses of some nodes. The default port is 11211.",
            valueName: "host[:port],.."))
    var servers: ServerAddressList?

    @Option(
        help: ArgumentHelp(
            "The account for --servers. The near node's clients have its rights and prefix.",
            valueName: "name"))
    var account: String?

    @Option(
        help: ArgumentHelp(
            "File whose first line is the account's password. Reloaded on SIGHUP or a refusal.",
            valueName: "path"))
    var passwordFile: String?

    @Option(
        help: ArgumentHelp(
            "Connect to --servers with TLS, and trust these CA certificates (PEM).",
            valueName: "path"))
    var caFile: String?

    @Option(
        help: ArgumentHelp(
            "A certificate and its key in one PEM file, if --servers require one.",
            valueName: "path"))
    var clientCert: String?

    /// Makes a node a guest if `--servers` is given.
    func apply(
        to node: inout NodeConfiguration, _ options: ClusterOptions, _ survival: SurvivalOptions
    ) throws {
        guard let servers else {
            let given = [
                ("--account", account), ("--password-file", passwordFile), ("--ca-file", caFile),
                ("--client-cert", clientCert),
            ]
            guard let (option, _) = given.first(where: { $0.1 != nil }) else { return }
            throw ValidationError("\(option) requires --servers, as in `kiln near cache1`")
        }
        let membersOnly = [
            ("--join", options.join != nil),
            ("--cluster-key-file", options.clusterKeyFile != nil),
            ("--peer-listen", options.peerListen != nil),
            ("--peer-tls-cert", options.peerCertificate != nil),
            ("--backup", !survival.backups.isEmpty), ("--flash", survival.flash != nil),
            ("--after-outage", survival.afterOutage != nil), ("--keep-vote", survival.keepVote),
            ("--failover", survival.failover != nil),
            ("--follow", options.follow != nil), ("--client-hash", options.clientHash != nil),
        ]
        if let (option, _) = membersOnly.first(where: \.1) {
            throw ValidationError("\(option) is for members of a cluster: remove it, or --servers")
        }
        guard options.weight == 0, node.unixSocketPath != nil else {
            throw ValidationError("--servers is for `kiln near`, which owns no keys")
        }
        guard (account == nil) == (passwordFile == nil) else {
            throw ValidationError("a login needs both --account and --password-file")
        }
        var settings = GuestSettings(servers: servers.addresses)
        (settings.account, settings.passwordFile) = (account, passwordFile)
        if caFile != nil || clientCert != nil {
            settings.tls = TLSSettings(certificate: clientCert, authorities: caFile)
        }
        settings.stateDirectory = options.dataDirectory ?? Self.unitStateDirectory
        settings.socketPath = node.unixSocketPath
        node.cluster?.guest = settings
    }

    /// The first `StateDirectory` of the systemd unit that runs this process.
    private static var unitStateDirectory: String? {
        getenv("STATE_DIRECTORY").flatMap { String(cString: $0).split(separator: ":").first }
            .map(String.init)
    }
}
