// Models the input that the kernel buffers for paused connections, and client disconnects.

import Routing

extension WholeCluster {
    /// Returns true if a command is read now, or buffers it if its connection is paused.
    ///
    /// A real node routes a whole batch before executing any of it, so a pause caused by one
    /// command does not stop the rest of that batch.
    mutating func isRead(
        _ operation: ClusterOperation, of connection: ClusterConnection, _ loop: ClusterLoop
    ) -> Bool {
        if process(loop.address)?.restart.holdsClients == true, !connection.isInLine {
            connection.waiting.append(operation)
            connection.readAhead = 0
            return false
        }
        if connection.readAhead > 0 {
            if connection.isPaused { world.coverage.add(.commandsRunPaused) }
            connection.readAhead -= 1
            return true
        }
        // The end of an upload may have been received in the turn in which the pause began.
        let isReceived =
            connection.isInLine && connection.waiting.isEmpty
            || connection.isUploading && connection.waiting.isEmpty && delays.chance(permille: 500)
        guard connection.flush == nil, !connection.isPaused || isReceived else {
            noteUnread(operation, of: connection, loop)
            connection.waiting.append(operation)
            return false
        }
        let count = loop.work[loop.workHead...].prefix { $0.connection === connection }.count
        if count > 0, !connection.isPaused, delays.chance(permille: 500) {
            connection.readAhead = count
        }
        return true
    }

    mutating func pause(_ number: ConnectionNumber, _ loop: ClusterLoop) {
        switch loop.ends[number] {
        case .client(let connection):
            connection.isPaused = true
            world.coverage.add(.connectionsHeld)
            world.note("client \(connection.client) waits at m\(loop.address.machine)")
        case .peer(let peer):
            peer.isPaused = true
            world.coverage.add(.peersHeld)
            world.note("m\(peer.sender.machine) waits for m\(loop.address.machine)'s table")
        case nil: break
        }
    }

    mutating func resume(_ number: ConnectionNumber, _ loop: ClusterLoop) {
        switch loop.ends[number] {
        case .client(let connection) where connection.isPaused:
            connection.isPaused = false
            readWaiting(of: connection, loop)
        case .peer(let peer) where peer.isPaused:
            peer.isPaused = false
            putBack(peer.waiting.map { .frame($0) }, loop)
            peer.waiting = []
        default: return
        }
    }

    /// Makes a loop read the commands that a connection has buffered.
    mutating func readWaiting(of connection: ClusterConnection, _ loop: ClusterLoop) {
        putBack(connection.waiting.map { .request(connection, $0) }, loop)
        connection.waiting = []
    }

    private mutating func putBack(_ waiting: [ClusterLoop.Item], _ loop: ClusterLoop) {
        guard !waiting.isEmpty else { return }
        // The buffered items go before any that arrived later.
        if loop.workHead < loop.work.count {
            loop.work.insert(contentsOf: waiting, at: loop.workHead)
        } else {
            loop.inbox.insert(contentsOf: waiting, at: 0)
            wake(loop.address, after: 1_000)
        }
    }

    /// Closes the connections whose clients have disconnected.
    ///
    /// Most clients close cleanly, and their connections stay open until all replies are sent. Some
    /// reset the connection, which the node sees immediately.
    mutating func closeUnwanted(_ loop: ClusterLoop) throws(Finding) {
        for connection in loop.connections where !connection.isWanted && connection.isOpen {
            if loop.router.hasOutstanding(connection.number) {
                noteHangUp(connection, loop)
                let isReset = connection.isReset ?? delays.chance(permille: 300)
                connection.isReset = isReset
                guard isReset else {
                    if connection.waiting.isEmpty { loop.router.endWait(of: connection.number) }
                    continue
                }
                world.coverage.add(.connectionsReset)
            }
            try close(connection, loop)
        }
        loop.connections.removeAll { !$0.isOpen }
    }
}
