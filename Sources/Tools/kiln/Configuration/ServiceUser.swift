import CacheNode
import Console
import Glibc
internal import NodeControl
import NodeTransport
internal import Platform
internal import TLS

/// The user as which the package's services run.
enum ServiceUser {
    private static let name = "kiln"

    /// Returns a warning for each key, certificate or accounts file that this user cannot read.
    ///
    /// Root can read any file, so a process of root becomes that user, for good. There are no
    /// warnings for other callers, without such a user, or if the settings name their own user.
    static func warnings(for node: NodeConfiguration) -> [String] {
        let peer = node.cluster?.peerTLS.certificates
        let files: [String?] = [
            node.authFile, node.cluster?.keyFile, node.tls?.certificate, node.tls?.key,
            node.tls?.authorities, peer?.certificate, peer?.key, peer?.authorities,
        ]
        let paths = Set(files.compactMap { $0 }).sorted()
        guard !paths.isEmpty, geteuid() == 0, node.user == nil, let user = getpwnam(name)?.pointee
        else { return [] }
        guard initgroups(name, user.pw_gid) == 0, setgid(user.pw_gid) == 0, setuid(user.pw_uid) == 0
        else {
            let reason = systemText(errno)
            return ["cannot check whether the user \(name) can read the files (\(reason))"]
        }
        return paths.filter { access($0, R_OK) != 0 }.map { path in
            let remedy =
                access(path, F_OK) == 0
                ? "run `chown \(name) \(printable(path))`" : "it may not enter the directory"
            return "the service's user, \(name), cannot read \(printable(path)): \(remedy)"
        }
    }
}
