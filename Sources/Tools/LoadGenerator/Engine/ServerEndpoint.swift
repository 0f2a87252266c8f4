// A benchmark's servers, resolved once and connected to many times.
import Glibc
import TLS
import ToolClient

/// A server with a resolved address that has accepted a test connection.
struct ServerEndpoint: Sendable {
    /// The server's name in results.
    let name: String
    /// The name or address that was resolved; nil for a unix socket.
    let host: String?
    let security: ClientSecurity
    private let address: ResolvedAddress

    /// The timeout for opening a connection, in seconds.
    static let connectSeconds = 5

    /// Resolves `target` and makes a test connection to find an address that works.
    init(resolving target: ServerTarget) throws(LoadError) {
        name = target.name
        security = target.security
        host = target.location.host
        do throws(ResolvedAddress.Problem) {
            let found = try ResolvedAddress.open(
                target.location, within: Self.connectSeconds * 1_000)
            close(found.descriptor)
            address = found.address
        } catch { throw LoadError(error, at: target.name) }
    }

    /// Resolves `targets` in order, making a test connection to each.
    static func resolving(_ targets: [ServerTarget]) throws(LoadError) -> [ServerEndpoint] {
        var endpoints: [ServerEndpoint] = []
        for target in targets { endpoints.append(try ServerEndpoint(resolving: target)) }
        return endpoints
    }

    /// The port if the address is a loopback address of this machine; nil for any other.
    var loopbackPort: Int? { address.loopbackPort }

    /// Opens a blocking connection, with timeouts for connecting, sending and receiving.
    func connect(
        _ workspace: TLSWorkspace? = nil, for wire: WireProtocol = .text
    ) throws(LoadError) -> ClientChannel {
        let descriptor: Int32
        do throws(ResolvedAddress.Problem) {
            descriptor = try address.open(within: Self.connectSeconds * 1_000)
        } catch { throw LoadError(error, at: name) }
        do throws(ClientChannel.Refusal) {
            return try ClientChannel(
                descriptor, to: host, security, workspace, speaksBinary: wire == .binary)
        } catch {
            throw .refusal(error, of: security, at: name)
        }
    }

    /// True if the server requires a login and this client has no credentials.
    ///
    /// Such a server disconnects a client that keeps sending commands, which could be mistaken for
    /// a server crash.
    var wantsLogin: Bool {
        guard security.login.isEmpty, var connection = try? LineConnection(to: self),
            (try? connection.send("version\r\n")) != nil
        else { return false }
        return (try? connection.readLine()) == "CLIENT_ERROR unauthenticated"
    }

    /// Starts to connect without blocking; the socket becomes writable once it is connected.
    func startConnecting() throws(LoadError) -> Int32 {
        do throws(ResolvedAddress.Problem) {
            return try address.startConnecting()
        } catch { throw LoadError(error, at: name) }
    }
}

extension LoadError {
    fileprivate init(_ problem: ResolvedAddress.Problem, at server: String) {
        self =
            problem.isOfProcess
            ? .system(call: "socket", reason: problem.reason)
            : .cannotConnect(server: server, reason: problem.reason)
    }
}
