// Opens the listeners for clients.
internal import CLinux
internal import Glibc
internal import Handover
internal import NodeMemory
internal import NodeTransport

extension Listener {
    /// Opens a listener for every configured address.
    static func openAll(
        _ configuration: NodeConfiguration, _ opening: Opening
    ) throws(NodeError) -> [Listener] {
        var open: [Listener] = []
        do throws(NodeError) {
            // The Unix socket replaces TCP only on a standalone node, because remote clients must
            // be able to reach a cluster node.
            if let path = configuration.unixSocketPath, configuration.cluster == nil {
                return [try openUnix(path, configuration, opening)]
            }
            for address in configuration.listen {
                // With `-p 0`, all addresses share the port assigned to the first one.
                let port =
                    address.port ?? (configuration.port == 0 ? open.first?.port : nil)
                    ?? configuration.port
                var opened = try openTCP(address.host, port: port, opening)
                for index in opened.indices {
                    opened[index].usesTLS = configuration.tls != nil && !address.isPlain
                    opened[index].clientCheck = address.clientCheck
                    opened[index].spoken = address.spoken ?? configuration.clientProtocol
                }
                open += opened
            }
            if let path = configuration.unixSocketPath {
                open.append(try openUnix(path, configuration, opening))
            }
        } catch {
            for listener in open { close(listener.descriptor) }
            throw error
        }
        return open
    }

    private static func setMode(of path: String, _ mask: Int) throws(NodeError) {
        var status = stat()
        guard stat(path, &status) == 0, status.st_mode & 0o777 != mode_t(mask) else { return }
        guard chmod(path, mode_t(mask)) == 0 else { throw .cannotWrite(path: path, code: errno) }
    }

    private static func openUnix(
        _ path: String, _ configuration: NodeConfiguration, _ opening: Opening
    ) throws(NodeError) -> Listener {
        if opening.backlog != nil, let descriptor = ServiceManager.heldSocket(at: path) {
            var listener = Listener(
                descriptor: descriptor, name: path, port: 0, isUnix: true, isLocal: true)
            (listener.spoken, listener.isManaged) = (configuration.clientProtocol, true)
            return listener
        }
        if var listener = opening.inherited?.takeUnix(path) {
            // A socket unit's socket keeps the unit's backlog and mode.
            if let backlog = opening.backlog, !listener.isManaged {
                try listener.listen(backlog: backlog)
                try setMode(of: path, configuration.unixSocketMask)
            }
            listener.spoken = configuration.clientProtocol
            return listener
        }
        guard let backlog = opening.backlog else {
            try checkFolder(of: path)
            return Listener(descriptor: -1, name: path, port: 0, isUnix: true, isLocal: true)
        }
        // A near node refuses connections until it can serve, so that clients use their fallback.
        var listener = try openUnix(
            path, mask: configuration.unixSocketMask, backlog: configuration.isNear ? nil : backlog)
        Fallback.add([OwnFile(path)].compactMap { $0 })
        listener.spoken = configuration.clientProtocol
        return listener
    }
}
