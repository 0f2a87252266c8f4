// Checks the configured files and addresses before the node opens ports or restores saved items.
internal import Glibc
internal import Handover
internal import Logging
internal import NodeControl
public import NodeTransport
internal import NodeMemory

extension CacheNodeMain {
    /// Runs the startup checks of ``run(_:verbosity:logger:http:reload:)`` without opening a port
    /// or writing a file.
    ///
    /// The process switches permanently to the configured user, because only that user can tell
    /// whether the node's files are readable.
    ///
    /// - Throws: The first ``NodeError`` found.
    public static func check(_ configuration: NodeConfiguration) throws(NodeError) {
        try check(configuration, nil)
    }

    /// Runs the startup checks, for a process that would inherit the sockets `inherited`.
    ///
    /// `others` is nil if the running node is standalone.
    static func check(
        _ configuration: NodeConfiguration, _ inherited: InheritedSockets?,
        greeting others: MembersToGreet? = MembersToGreet()
    ) throws(NodeError) {
        func opening(_ role: HandedSocket.Role) -> Opening {
            inherited.map { .inherit($0, role, backlog: 0) } ?? .lookUp
        }
        try configuration.validate()
        _ = try raiseDescriptorLimit(for: configuration)
        let silent = Logger(label: "kiln") { _ in SwiftLogNoOpLogHandler() }
        let listeners = try Listener.openAll(configuration, opening(.client))
        let sockets = try openPeerSockets(configuration, listeners, opening(.peer))
        let pages = try HTTPSockets.open(
            configuration, client: listeners.first, opening(.admin), silent)
        try ProtectedMode.check(configuration, listeners, pages)
        if let user = configuration.user { try become(user, with: []) }
        try checkFiles(configuration, listeners, sockets)
        if let cluster = configuration.cluster, let sockets, let client = listeners.first {
            try ClusterStart.greet(others?.members, cluster, client: client, sockets: sockets)
        }
        if let cluster = configuration.cluster, let guest = cluster.guest {
            let clock = NodeClock()
            let start = try GuestStart(cluster, guest, clock, loops: 1)
            if inherited != nil { try start.greet(clock) }
        }
    }

    /// Checks the configuration before saved items are restored.
    ///
    /// The items can be restored only once, so a later startup failure would lose them.
    static func checkBeforeRestoring(
        _ configuration: NodeConfiguration, _ listeners: [Listener], _ sockets: PeerSockets?
    ) throws(NodeError) {
        guard configuration.memoryFile != nil || configuration.saveFile != nil else { return }
        // A cluster node without its data directory has no items to restore.
        if let path = configuration.cluster?.dataDirectory, access(path, F_OK) != 0 { return }
        try checkFiles(configuration, listeners, sockets)
    }

    private static func checkFiles(
        _ configuration: NodeConfiguration, _ listeners: [Listener], _ sockets: PeerSockets?
    ) throws(NodeError) {
        if let cluster = configuration.cluster, let sockets, let client = listeners.first {
            try ClusterStart.check(cluster, client: client, sockets: sockets)
        }
        if let settings = configuration.tls {
            _ = try ReloadableTLSContext(
                settings, checks: listeners.compactMap(\.clientCheck), at: NodeClock().now)
        }
        if let flash = configuration.flash, flash.isRequired, configuration.newFlashFolder == nil {
            try FlashFile.check(flash)
        }
        if let path = configuration.authFile { _ = try Accounts(file: path) }
        if let path = configuration.portsFile { try Listener.checkFolder(of: path) }
    }
}

extension NodeConfiguration {
    /// The data directory, if it does not exist yet and is to hold the flash file.
    var newFlashFolder: String? { newDataDirectory(holding: flash?.path) }

    /// Returns the data directory if it does not exist yet, and `path` is directly in it.
    func newDataDirectory(holding path: String?) -> String? {
        guard let folder = cluster?.dataDirectory, let path,
            path.split(separator: "/").dropLast() == folder.split(separator: "/")[...]
        else { return nil }
        return access(folder, F_OK) == 0 ? nil : folder
    }
}
