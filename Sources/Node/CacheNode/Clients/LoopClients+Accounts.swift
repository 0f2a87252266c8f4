// Applies accounts and their permissions to connections.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import NodeMemory
internal import Primitives
internal import Routing
internal import Synchronization

extension LoopClients {
    /// Completes a login with the auth worker's answer.
    func finishLogin(_ connection: ConnectionPointer, _ answer: AuthAnswer?) {
        // The accounts file may have been reloaded during the password check.
        if let account = answer?.account.flatMap({ shared.accounts?.successor(of: $0) }) {
            return connection.state.admit(account)
        }
        recordFailedLogin(connection)
        connection.state.refuseLogin()
    }

    /// Counts and logs a failed login, omitting the user name because it may be a mistyped
    /// password.
    func recordFailedLogin(
        _ connection: ConnectionPointer, _ reason: String = "wrong user name or password"
    ) {
        counters.add(.authErrors, 1)
        shared.warnings.warnOfFailedLogin(connection.pointee.peer, reason, at: now.instant)
    }

    /// Applies reloaded accounts: closes connections that lost access and updates the permissions
    /// of the rest.
    mutating func reviewAccounts(_ router: inout ClusterRouter) {
        reviewGuestAccount()
        guard let accounts = shared.accounts else { return }
        let generation = accounts.generation.load(ordering: .acquiring)
        guard generation != encryption.accountGeneration else { return }
        encryption.accountGeneration = generation
        reviewRegions()
        defer { reviewGuests(&router) }
        for connection in all {
            guard let account = connection.state.access.account else { continue }
            let successor = accounts.successor(of: account)
            let stream = connection.state.stream?.pointee
            let isWatching = stream is WatchStream || stream is DumpStream
            let isKept = !connection.state.access.hasRegion || region(of: connection) != nil
            let seesTheSame =
                successor?.keys == account.keys
                && successor?.rights.contains([.read, .stats]) == true
            if let successor, isKept, !isWatching || seesTheSame {
                connection.state.admit(successor)
            } else {
                close(connection, &router)
            }
        }
    }

    // MARK: Shared regions

    /// Closes the regions of clients that have lost their access.
    func reviewRegions() {
        guard let accounts = shared.accounts else { return }
        shared.regions?.review(accounts, allowsAnonymous: shared.transition.allowsAnonymous)
    }

    /// Sends the buffered reply together with a shared-memory region's file descriptors.
    mutating func handOver(
        _ region: SharedRegion, to connection: ConnectionPointer, _ router: inout ClusterRouter
    ) {
        let files = region.files.descriptors
        let bytes = reply.bytes.unsafeBytes
        let count = kiln_send_descriptors(
            connection.pointee.descriptor, bytes.baseAddress, UInt(bytes.count), files.region,
            files.counts)
        let isSent = count == bytes.count
        dropReplies()
        // The reply is short, so this fails only if the client stopped reading long ago.
        guard isSent else { return close(connection, reason: .error, &router) }
        counters.add(.bytesWritten, count)
        connection.state.noteRegionSent()
    }

    /// Returns the shared-memory region of a connection's account.
    @inline(__always)
    func region(of connection: ConnectionPointer) -> SharedRegion? {
        guard let regions = shared.regions else { return nil }
        return region(of: connection, regions)
    }

    /// Returns the number of the region that a connection last used, if that is still open.
    ///
    /// Unlike ``region(of:)``, this changes no reference count that the loops share.
    @inline(__always)
    func regionNumber(of connection: ConnectionPointer) -> Int? {
        let generation = shared.regions?.generation.load(ordering: .acquiring)
        return connection.state.access.regionGeneration == generation
            ? connection.state.access.regionNumber : nil
    }

    /// Returns the region of a connection's account, which the account's first read creates.
    func provideRegion(for connection: ConnectionPointer) -> SharedRegion? {
        if let region = region(of: connection) { return region }
        let account = connection.state.access.account
        // An account that was just removed or changed must not get a new region.
        guard !connection.pointee.isPeer,
            account.map({ shared.accounts?.successor(of: $0) != nil }) ?? true,
            case .region(let region)? = shared.regions?.region(for: account, isAsked: false)
        else { return nil }
        return region
    }

    @inline(never)
    private func region(
        of connection: ConnectionPointer, _ regions: SharedRegions
    ) -> SharedRegion? {
        guard !connection.pointee.isPeer else { return nil }
        let generation = regions.generation.load(ordering: .acquiring)
        if connection.state.access.regionGeneration != generation {
            connection.state.cacheRegion(
                regions.find(connection.state.access.account), generation: generation)
        }
        return connection.state.access.region
    }
}
