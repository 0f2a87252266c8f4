// Finds the likely cause of a failed command, and says what to do about it.
import Glibc
import Platform
public import ToolClient

extension ConsoleError {
    /// The peer port of a node with the default settings.
    private static let usualPeerPort = 21_211
    /// Parts of OpenSSL's reasons for a certificate whose authority is not trusted.
    private static let untrusted = ["self-signed", "self signed", "local issuer"]
    /// The advice for a Unix socket that refuses clients or, under systemd, keeps them waiting.
    private static let nearAdvice =
        "A near node serves only once it has joined its cluster: see its log"
        + " (journalctl -u kiln-near)"

    /// Returns this error with better advice, if the address or the server's state gives any.
    ///
    /// - Parameters:
    ///   - address: The server that the command asked; it may be asked for its members.
    ///   - command: The command's name, such as `why`.
    /// - Returns: An error with the same exit code.
    public func explained(at address: ServerTarget, command: String) -> ConsoleError {
        let text: String? =
            switch self {
            case .refused(let server, let reply):
                Self.cause(of: reply, address, command).map {
                    "\(printable(server)) refused: \($0)"
                }
            case .cannotConnect(address.description, let reason):
                Self.advice(on: reason, address).map {
                    "cannot connect to \(printable(address.description)) (\(reason)): \($0)"
                }
            case .connectionLost(address.description, let reason):
                Self.advice(on: reason, address).map {
                    "lost the connection to \(printable(address.description)) (\(reason)): \($0)"
                }
            case .timedOut(address.description, let seconds) where address.location.host == nil:
                "\(printable(address.description)) did not answer within \(seconds) s. "
                    + Self.nearAdvice
            default: nil
            }
        return text.map { .explained(self, text: $0) } ?? self
    }

    /// Says what to try after a connection has failed for `reason`.
    private static func advice(on reason: String, _ address: ServerTarget) -> String? {
        if case .unix(let path) = address.location { return advice(on: reason, socket: path) }
        if untrusted.contains(where: { reason.contains($0) }) {
            return "give --ca-file with the certificate of the authority, or with the node's own"
        }
        let wasClosed = ["by the server", "disconnected", "reset"].contains { reason.contains($0) }
        guard wasClosed, case .network(_, let port) = address.location else { return nil }
        if port == usualPeerPort {
            return "\(port) is the default peer port, which only nodes use; give the client port,"
                + " \(ServerTarget.defaultPort) by default"
        }
        guard address.security.tls == nil else {
            return "the node may be at its connection limit, or use no TLS there; check its log"
        }
        return "give --tls or --ca-file if the node requires TLS, and its client port if this is"
            + " its peer port; otherwise check the node's log"
    }

    /// Says what to try after a connection to a Unix socket has failed for `reason`.
    private static func advice(on reason: String, socket path: String) -> String? {
        if reason == systemText(ECONNREFUSED) {
            return "no node accepts clients there. \(Self.nearAdvice)"
        }
        guard reason == systemText(EACCES) else { return nil }
        var status = stat()
        guard stat(path, &status) == 0 else { return "this user may not enter its directory" }
        guard status.st_mode & S_IWGRP != 0 else {
            return "only the socket's owner may use it; the node's --unix-mask 770 admits its group"
        }
        let group = getgrgid(status.st_gid).map { String(cString: $0.pointee.gr_name) }
        let name = printable(group ?? "\(status.st_gid)")
        return "add this user to the group \(name) (usermod -aG \(name) USER), and log in again"
    }

    /// Returns the cause of an error reply; nil if nothing more is known.
    private static func cause(
        of reply: String, _ address: ServerTarget, _ command: String
    ) -> String? {
        if reply.hasSuffix("this user may not do that") { return rights(for: command) }
        if reply.hasSuffix("there is no member of that name"), let view = members(at: address) {
            return "there is no member of that name; the members are "
                + printable(view.members.map(\.name).joined(separator: ", "))
        }
        let isOutage =
            reply == "NOT_STORED" || reply.hasSuffix("owner unreachable")
            || reply.hasSuffix("no serve lease")
        guard isOutage, let remedy = members(at: address)?.remedy else { return nil }
        return "\(printable(reply)); the key's owner is unreachable, and the cluster has lost its"
            + " majority: \(printable(remedy))"
    }

    /// Asks for the members; nil on any failure, which leaves the first error as it is.
    private static func members(at address: ServerTarget) -> MembersAnswer? {
        try? MembersAnswer(at: address)
    }

    /// Says which rights a command needs.
    private static func rights(for command: String) -> String {
        let own = [
            "get": "read", "set": "write", "lock": "write", "delete": "delete", "flush": "flush",
        ]
        let need =
            own[command].map { "the right \($0), and keys within the account's prefix, if any" }
            ?? "the right stats, and an account without a prefix"
        return "this user may not do that; `kiln \(printable(command))` needs \(need)"
    }
}
