// Who a connection's client is, and what that gives it.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import MemcacheProtocol
internal import NodeMemory
internal import Primitives
internal import Synchronization

extension LoopClients {
    /// Returns the phase of a connection after its stream has ended: a login may have been that
    /// stream.
    mutating func phaseAfterStream(_ connection: ConnectionPointer) -> ConnectionPhase {
        guard shared.accounts != nil, !connection.pointee.isPeer,
            connection.pointee.account == nil
        else { return .commands }
        let login = connection.pointee.stream as? AnswerStream<AuthQuestion, AuthAnswer>
        // The file may have been read again while the password was checked.
        guard let account = login?.answer?.account.flatMap({ shared.accounts?.successor(of: $0) })
        else {
            recordFailedLogin(connection)
            connection.pointee.refusals += 1
            return connection.pointee.refusals >= TextLogin.refusalLimit ? .closing : .login
        }
        connection.pointee.admit(account)
        return .commands
    }

    /// Counts a refused login and logs it, without the user name: that may be a mistyped password.
    func recordFailedLogin(
        _ connection: ConnectionPointer, _ reason: String = "wrong user name or password"
    ) {
        counters.add(.authErrors, 1)
        shared.warnOfFailedLogin(connection.pointee.peer, reason, at: now.instant)
    }

    /// After another reading of the accounts: who is not in them any more has to go, the others
    /// have what they are allowed now.
    mutating func reviewAccounts() {
        guard let accounts = shared.accounts else { return }
        let generation = accounts.generation.load(ordering: .acquiring)
        guard generation != encryption.accountGeneration else { return }
        encryption.accountGeneration = generation
        shared.regions?.review(accounts)
        for connection in all {
            guard let account = connection.pointee.account else { continue }
            let successor = accounts.successor(of: account)
            let stream = connection.pointee.stream
            let isWatching = stream is WatchStream || stream is DumpStream
            let isKept = !connection.pointee.hasRegion || region(of: connection) != nil
            if let successor, isKept, !isWatching || successor.rights.contains(.stats) {
                connection.pointee.admit(successor)
            } else {
                close(connection)
            }
        }
    }

    // MARK: Memory that programs read

    /// Sends the composed reply with the descriptors of a region.
    mutating func handOver(_ region: SharedRegion, to connection: ConnectionPointer) {
        let files = region.files.descriptors
        let bytes = reply.bytes.unsafeBytes
        let count = kiln_send_descriptors(
            connection.pointee.descriptor, bytes.baseAddress, UInt(bytes.count), files.region,
            files.counts)
        let isSent = count == bytes.count
        dropReplies()
        // The line is short: there is no room only where the client has not read for long.
        guard isSent else { return close(connection, .error) }
        counters.add(.bytesWritten, count)
        connection.pointee.hasRegion = true
    }

    /// The region of a connection's account.
    @inline(__always)
    func region(of connection: ConnectionPointer) -> SharedRegion? {
        guard let regions = shared.regions else { return nil }
        return region(of: connection, regions)
    }

    @inline(never)
    private func region(
        of connection: ConnectionPointer, _ regions: SharedRegions
    ) -> SharedRegion? {
        guard !connection.pointee.isPeer else { return nil }
        let generation = regions.generation.load(ordering: .acquiring)
        if connection.pointee.regionGeneration != generation {
            connection.pointee.region = regions.find(connection.pointee.account)
            connection.pointee.regionGeneration = generation
        }
        return connection.pointee.region
    }
}

extension Connection {
    /// Serves a client by what its account allows.
    mutating func admit(_ account: Account) {
        self.account = account
        limits = account.isLimited ? account : nil
        if phase == .login { phase = .commands }
    }
}
