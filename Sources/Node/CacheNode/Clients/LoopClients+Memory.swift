// Limits the memory held by unread replies and partial commands, closing the largest users first.
internal import DataPlane
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Routing
internal import Storage

extension LoopClients {
    /// Seconds without progress after which a client counts as stalled when memory is short.
    private static let pauseSeconds: UInt32 = 2
    /// The minimum upload rate, in bytes per second, while other writes fail for lack of memory.
    private static let shortageRate = 256 << 10

    /// A kind of memory that a connection holds.
    private enum Holding {
        /// Buffered replies that the client has not read.
        case copies
        /// Stored values that cannot be evicted while they are being sent.
        case pins
    }

    private func bytes(
        of connection: ConnectionPointer, _ holding: Holding, _ router: borrowing ClusterRouter
    ) -> Int {
        guard let output = connection.state.output else { return 0 }
        switch holding {
        case .copies:
            let waiting = connection.pointee.routed.map { router.byteCount(of: $0) }
            return output.pointee.bytes.count + (waiting ?? 0)
        case .pins: return output.pointee.pinnedBytes
        }
    }

    // MARK: Unread replies

    /// Closes stalled clients, largest first, while unread replies exceed their memory limit.
    ///
    /// A client that still reads, however slowly, is closed only if unread replies fill the loop's
    /// whole share of the node's memory.
    mutating func closeClientsOverBufferLimit(_ router: inout ClusterRouter) {
        while memory.isOverUnreadLimit {
            guard closeLargest(.copies, sparesReaders: !memory.isExhausted, &router) else { return }
        }
    }

    /// Closes the connection that holds the most memory; returns false if none qualifies.
    private mutating func closeLargest(
        _ holding: Holding, sparesReaders: Bool, _ router: inout ClusterRouter
    ) -> Bool {
        var worst: (connection: ConnectionPointer, bytes: Int)?
        for connection in all {
            let bytes = bytes(of: connection, holding, router)
            guard bytes > worst?.bytes ?? 0, let output = connection.state.output,
                now.second &- output.pointee.progressSecond >= Self.pauseSeconds
                    || !sparesReaders && !connection.pointee.isPeer
            else { continue }
            worst = (connection, bytes)
        }
        guard let worst else { return false }
        giveUp(worst.connection, "it does not read its replies", &router)
        return true
    }

    private mutating func giveUp(
        _ connection: ConnectionPointer, _ reason: String, _ router: inout ClusterRouter
    ) {
        counters.add(.clientsGivenUp, 1)
        shared.logger.info(
            "closed the connection of a client at \(connection.pointee.peer.placeText): \(reason)")
        close(connection, reason: .error, &router)
    }

    // MARK: Pinned memory

    /// Closes slow clients if writes were refused for lack of memory.
    ///
    /// A large value cannot be evicted while it is being sent or received.
    mutating func closeClientsPinningMemory(_ router: inout ClusterRouter) {
        let refused = (0..<shards.count).reduce(into: UInt64(0)) { sum, shard in
            sum += shards.withShard(shard) { $0.store.statistics.outOfMemory }
        }
        guard memory.noteRefusedStores(refused, evicts: shared.configuration.evicts) else { return }
        // Close clients that are still reading only if closing the stalled ones did not help.
        while memory.pinnedBytes > memory.share / 4,
            closeLargest(.pins, sparesReaders: memory.sparesReaders, &router)
        {}
        for connection in all {
            guard !connection.pointee.isPeer, let upload = connection.state.upload else { continue }
            let seconds = Int(now.second) - Int(connection.state.partial.startSecond)
            guard seconds >= Self.pauseSeconds,
                upload.pointee.received < seconds * Self.shortageRate
            else { continue }
            giveUp(connection, "it is sending a value too slowly while memory is low", &router)
        }
    }

    // MARK: Partial commands

    /// Updates the memory accounting for a connection's input buffer.
    mutating func noteInput(_ connection: ConnectionPointer) {
        let growth = connection.pointee.input.takeGrowth()
        memory.bufferBytes += growth
        if !connection.pointee.isPeer { memory.inputBytes += growth }
    }

    /// Returns true if there is enough memory to buffer a connection's partial command.
    ///
    /// If necessary, connections with larger buffers are closed first. Peer links are exempt,
    /// because the item size limit already bounds their requests.
    mutating func hasInputRoom(for connection: ConnectionPointer, _ router: inout ClusterRouter)
        -> Bool
    {
        while memory.inputBytes > memory.inputLimit && !connection.pointee.isPeer {
            var worst = connection
            // Skip connections whose input is about to be parsed.
            for other in all
            where !other.pointee.isPeer && !other.state.isBatched && !other.state.hasYielded
                && other.pointee.input.capacity > worst.pointee.input.capacity
            {
                worst = other
            }
            if worst == connection { return false }
            refuseInput(worst, &router)
        }
        return true
    }

    /// Closes a connection because partial commands have exceeded their memory limit.
    mutating func refuseInput(_ connection: ConnectionPointer, _ router: inout ClusterRouter) {
        defer {
            close(connection, reason: .error, &router)
            // Release the buffer now, although the connection itself is freed later.
            connection.pointee.input.release()
            noteInput(connection)
        }
        // Do not send the error if the client could mistake it for part of another reply.
        guard connection.state.output == nil, !router.hasOutstanding(connection),
            connection.state.detectedProtocol != .binary
        else { return }
        let text: StaticString = "SERVER_ERROR out of memory reading request\r\n"
        connection.pointee.sendFinalMessage(
            UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }
}
