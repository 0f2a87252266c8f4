public import ArgumentParser
public import CacheNode
public import TLS

extension TLSSettings.ClientCheck: ExpressibleByArgument {}
extension TLSSettings.Version: ExpressibleByArgument {}
extension LocalAdministrators: ExpressibleByArgument {}
extension SecurityMode: ExpressibleByArgument {}

/// The TLS and authentication options for client connections.
struct SecurityOptions: ParsableArguments {
    @Flag(
        name: [.customShort("Z"), .customLong("enable-ssl")],
        help: ArgumentHelp(
            "Use TLS for client connections. Name the files with -o"
                + " ssl_chain_cert=FILE,ssl_key=FILE. Implied by --tls-cert. See -l for"
                + " per-address rules."))
    var enableSSL = false

    @Option(
        name: .customLong("tls-cert"),
        help: ArgumentHelp(
            "The node's certificate chain, in PEM format. Reloaded on SIGHUP and refresh_certs.",
            valueName: "path"))
    var certificate: String?

    @Option(
        name: .customLong("tls-key"),
        help: ArgumentHelp(
            "The certificate's private key, in PEM format. (default: the --tls-cert file)",
            valueName: "path"))
    var key: String?

    @Option(
        name: .customLong("tls-ca"),
        help: ArgumentHelp(
            "CA certificates for verifying clients, in PEM format.", valueName: "path"))
    var authorities: String?

    @Option(
        name: .customLong("tls-verify"),
        help: ArgumentHelp(
            "Client certificates. none: do not ask for one; request: verify one if it is"
                + " sent; require: refuse clients without a valid one. (default: require with"
                + " --tls-ca, otherwise none)",
            valueName: "mode"))
    var check: TLSSettings.ClientCheck?

    @Option(
        name: .customLong("tls-min-version"),
        help: ArgumentHelp(
            "Minimum TLS version: 1.2 or 1.3. (default: 1.2)", valueName: "version"))
    var minimum: TLSSettings.Version?

    @Option(
        name: .customLong("tls-ciphers"),
        help: ArgumentHelp(
            "TLS 1.2 ciphers or TLS 1.3 cipher suites, in OpenSSL's syntax. (default: OpenSSL's)",
            valueName: "list"))
    var ciphers: String?

    @Option(
        name: .customLong("tls-mode"),
        help: ArgumentHelp(
            "require: refuse plaintext on the TLS ports; prefer: serve it too, while clients"
                + " migrate to TLS. `kiln stats security` lists those that have not. (default:"
                + " require)",
            valueName: "mode"))
    var tlsMode: SecurityMode?

    @Option(
        name: [.customShort("Y"), .customLong("auth-file")],
        help: ArgumentHelp(
            "Require clients to log in with an account from this file (mode 0600). Each"
                + " line is user:password or the output of kiln auth hash. Reloaded on SIGHUP"
                + " and refresh_certs.",
            valueName: "path"))
    var authFile: String?

    @Option(
        name: .customLong("auth-mode"),
        help: ArgumentHelp(
            "require: refuse clients that do not log in; prefer: serve them too, while clients"
                + " get their passwords. `kiln stats security` lists those that have none."
                + " (default: require)",
            valueName: "mode"))
    var authMode: SecurityMode?

    @Flag(
        name: [.customShort("S"), .customLong("enable-sasl")],
        help: "Require clients to log in. Needs --auth-file, which has this effect by itself.")
    var enableSASL = false

    @Option(
        name: .customLong("local-admins"),
        help: ArgumentHelp(
            "The users of this machine who may change the node or the cluster without the admin"
                + " right. all: every user; own-user: root and the node's user. (default: own-user"
                + " on a near node or with --weight 0, otherwise all)",
            valueName: "users"))
    var localAdministrators: LocalAdministrators?

    @Flag(
        help: ArgumentHelp(
            "Allow network access without authentication. By default, a node refuses to"
                + " listen on a non-loopback address unless it has --auth-file or requires"
                + " client certificates."))
    var insecure = false

    func apply(to node: inout NodeConfiguration) throws {
        guard !enableSASL || authFile != nil else {
            throw ValidationError(
                "-S requires an accounts file: add -Y (--auth-file) FILE")
        }
        guard authMode != .prefer || authFile != nil else {
            throw ValidationError("--auth-mode prefer requires --auth-file")
        }
        guard tlsMode != .prefer || enableSSL || certificate != nil else {
            throw ValidationError("--tls-mode prefer requires --tls-cert")
        }
        node.authMode = authMode ?? .require
        node.tlsMode = tlsMode ?? .require
        node.authFile = authFile
        node.isInsecure = insecure
        node.localAdministrators = localAdministrators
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
