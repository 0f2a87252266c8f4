import Console
import Glibc
import ToolClient

/// The server of a command that names none.
enum DefaultServer {
    private static let usual = ServerTarget.network(
        host: "127.0.0.1", port: ServerTarget.defaultPort)
    /// The settings of kiln.service, and the link that enables that unit.
    private static let settingsPath = "/etc/kiln/kiln.conf"
    private static let unitPath = "/etc/systemd/system/multi-user.target.wants/kiln.service"
    /// The options in the settings file that the package installs on every machine.
    private static let packagedOptions = ["memory-limit", "memory-file"]

    /// Returns the usual address, or the near node's socket on an application's machine.
    ///
    /// - Throws: ``ConsoleError`` on such a machine unless the command only reads. Its user may
    ///   not expect a local socket to reach the whole cluster.
    static func address(for purpose: ServerChoice.Purpose) throws(ConsoleError) -> ServerTarget {
        let socket = NearCommand.defaultPath
        guard access(socket, F_OK) == 0, !hasCacheNode else { return usual }
        do throws(ConsoleError) {
            _ = try MemcachedClient(to: usual)
            return usual
        } catch {
            guard purpose == .reading else {
                throw .explained(
                    error,
                    text: "no node runs at \(usual); to send this command to this machine's near"
                        + " node, give --server \(socket)")
            }
        }
        printError("kiln: note: asking this machine's near node at \(socket)")
        return .unix(path: socket)
    }

    /// True if a cache node is set up here; a near node's answer would hide that it is down.
    private static var hasCacheNode: Bool {
        guard access(unitPath, F_OK) != 0 else { return true }
        guard access(settingsPath, F_OK) == 0 else { return false }
        let file = ConfigurationFile(path: settingsPath)
        return !file.problems.isEmpty
            || file.entries.contains { !packagedOptions.contains($0.name) }
    }
}
