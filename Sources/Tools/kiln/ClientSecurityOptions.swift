import ArgumentParser
import Console
import Glibc
import LoadGenerator
import TLS
import TextFiles
import ToolClient

/// The client's credentials and TLS settings; every command that connects to a server has these
/// options.
struct ClientSecurityOptions: ParsableArguments {
    @Flag(help: "Use TLS. Implied by --ca-file, --cert and --key.")
    var tls = false

    @Option(
        name: .customLong("ca-file"),
        help: ArgumentHelp(
            "CA certificates for verifying the server, in PEM format. (default: the system's)",
            valueName: "path"))
    var authorities: String?

    @Option(
        name: .customLong("cert"),
        help: ArgumentHelp("The client certificate, in PEM format.", valueName: "path"))
    var certificate: String?

    @Option(
        help: ArgumentHelp(
            "The client certificate's private key, in PEM format. (default: the --cert file)",
            valueName: "path"))
    var key: String?

    @Option(
        help: ArgumentHelp(
            "Log in as this user. The password comes from --password-file, from"
                + " KILN_PASSWORD or from a prompt.",
            valueName: "name"))
    var user: String?

    @Option(help: ArgumentHelp("File whose first line is the password.", valueName: "path"))
    var passwordFile: String?

    /// These options, with the environment's values for those that were not given.
    var withVariables: Self {
        var options = self
        options.authorities = authorities ?? ClientVariable.authorities.value
        options.user = user ?? ClientVariable.user.value
        return options
    }

    /// The credentials, loaded from the files that the options name.
    var security: ClientSecurity {
        get throws(ConsoleError) {
            var context: TLSContext?
            if tls || authorities != nil || certificate != nil || key != nil {
                let settings = TLSSettings(
                    certificate: certificate, key: key, authorities: authorities)
                do throws(TLSError) {
                    context = try TLSContext(settings, isServer: false)
                } catch { throw .noCredentials(reason: "\(error)") }
            }
            guard let user else { return ClientSecurity(tls: context, login: []) }
            let login = Array(user.utf8) + [UInt8(ascii: " ")] + (try Password.read(passwordFile))
            return ClientSecurity(tls: context, login: login)
        }
    }
}
