import Console
import Glibc

/// The login that `install` leaves for root on a cache machine.
enum MachineLogin {
    private static let passwordFile = "/etc/kiln/admin.password"
    private static let authorities = "/etc/kiln/ca.pem"

    /// Returns the options for this machine's own node, which is the default server.
    ///
    /// They are unchanged if they have any credentials, or if the user may not read the login.
    static func completing(_ given: ClientSecurityOptions) -> ClientSecurityOptions {
        let values = [
            given.user, given.passwordFile, given.authorities, given.certificate, given.key,
        ]
        guard !given.tls, values.allSatisfy({ $0 == nil }), access(passwordFile, F_OK) == 0 else {
            return given
        }
        guard access(passwordFile, R_OK) == 0 else {
            printError("kiln: note: only root has a login for this machine's node; use sudo")
            return given
        }
        var options = given
        options.user = PlannedAccount.admin.name
        (options.passwordFile, options.authorities) = (passwordFile, authorities)
        return options
    }
}
