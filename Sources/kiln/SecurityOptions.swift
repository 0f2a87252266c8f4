public import ArgumentParser
import CacheNode
public import TLS

extension TLSSettings.ClientCheck: ExpressibleByArgument {}
extension TLSSettings.Version: ExpressibleByArgument {}

/// The TLS and authentication options for client connections.
struct SecurityOptions: ParsableArguments {
    @Flag(
        name: [.customShort("Z"), .customLong("enable-ssl")],
        help: ArgumentHelp(
            "Encrypt clients' connections, with the files of -o ssl_chain_cert=,ssl_key= or of"
                + " --tls-cert, which turns it on by itself. See -l for addresses with rules of"
                + " their own."))
    var enableSSL = false

    @Option(
        name: .customLong("tls-cert"),
        help: ArgumentHelp(
            "The node's certificate and those between it and its authority, PEM. SIGHUP and"
                + " refresh_certs read it again.", valueName: "path"))
    var certificate: String?

    @Option(
        name: .customLong("tls-key"),
        help: ArgumentHelp(
            "The certificate's private key, PEM. (default: the file of --tls-cert)",
            valueName: "path"))
    var key: String?

    @Option(
        name: .customLong("tls-ca"),
        help: ArgumentHelp(
            "Authorities that clients' certificates must come from, PEM.", valueName: "path"))
    var authorities: String?

    @Option(
        name: .customLong("tls-verify"),
        help: ArgumentHelp(
            "Clients' certificates: none are asked for; request: those shown must be good; require:"
                + " nobody gets in without one. (default: require with --tls-ca, else none)",
            valueName: "mode"))
    var check: TLSSettings.ClientCheck?

    @Option(
        name: .customLong("tls-min-version"),
        help: ArgumentHelp(
            "Lowest version of TLS: 1.2 or 1.3. (default: 1.2)", valueName: "version"))
    var minimum: TLSSettings.Version?

    @Option(
        name: .customLong("tls-ciphers"),
        help: ArgumentHelp(
            "Ciphers of TLS 1.2 in OpenSSL's words, or suites of 1.3. (default: OpenSSL's)",
            valueName: "list"))
    var ciphers: String?

    @Option(
        name: [.customShort("Y"), .customLong("auth-file")],
        help: ArgumentHelp(
            "Clients must log in as a user of this file (mode 0600): user:password a line, or what"
                + " kiln auth hash prints. SIGHUP and refresh_certs read it again.",
            valueName: "path"))
    var authFile: String?

    @Flag(
        name: [.customShort("S"), .customLong("enable-sasl")],
        help: "Clients must log in; wants --auth-file, which says so by itself.")
    var enableSASL = false

    @Flag(
        help: ArgumentHelp(
            "Serve networks without protection. Otherwise a node that would listen to more than"
                + " this machine, without --auth-file or client certificates, does not start."))
    var insecure = false

    func apply(to node: inout NodeConfiguration) throws {
        guard !enableSASL || authFile != nil else {
            throw ValidationError(
                "-S has clients log in, and nobody could: give the file of their names and"
                    + " passwords, too, by -Y (--auth-file) FILE")
        }
        node.authFile = authFile
        node.isInsecure = insecure
        guard enableSSL || certificate != nil else { return }
        var settings = TLSSettings()
        settings.certificate = certificate
        settings.key = key
        settings.authorities = authorities
        settings.clientCheck = check ?? (authorities == nil ? .none : .require)
        settings.minimum = minimum ?? .tls12
        settings.ciphers = ciphers
        node.tls = settings
    }
}
