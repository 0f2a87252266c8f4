// Limits the memory held by unread replies and partial commands. Clients with large values wait
// for their turn; otherwise the largest users are closed first.
internal import DataPlane
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Routing
internal import Storage
internal import Primitives

extension LoopClients {
    /// Seconds without progress after which a client counts as stalled when memory is short.
    private static let pauseSeconds: UInt32 = 2
    /// The minimum upload rate, in bytes per second, while other writes fail for lack of memory.
    private static let shortageRate = 256 << 10
    /// The same for a client that has a buffer for which others wait.
    private static let bufferRate = 16 << 10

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
                    || !sparesReaders && !connection.pointee.isMember
            else { continue }
            worst = (connection, bytes)
        }
        guard let worst else { return false }
        giveUp(worst.connection, "it does not read its replies", &router)
        return true
    }

    mutating func giveUp(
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
        closeSenders(below: Self.shortageRate, &router) { $0.state.upload?.pointee.received }
    }

    /// Closes the clients that send a value too slowly, of those whose progress `received` knows.
    private mutating func closeSenders(
        below rate: Int, _ router: inout ClusterRouter, _ received: (ConnectionPointer) -> Int?
    ) {
        for connection in all where !connection.pointee.isPeer {
            let seconds = Int(now.second) - Int(connection.state.partial.startSecond)
            guard let count = received(connection), seconds >= Self.pauseSeconds,
                count < seconds * rate
            else { continue }
            giveUp(connection, "it is sending a value too slowly while memory is low", &router)
        }
    }

    // MARK: Large values that are buffered whole

    /// Gives a connection the buffer for its whole command, or pauses it and returns false.
    ///
    /// Peer links never wait, because the item size limit already bounds their requests.
    mutating func reserveInput(for connection: ConnectionPointer, _ router: inout ClusterRouter)
        -> Bool
    {
        let bytes = connection.state.partial.neededBytes
        if connection.pointee.isPeer || connection.pointee.reservedBytes > 0 {
            connection.pointee.input.reserve(total: bytes)
        } else if memory.uploaders.isEmpty && memory.canReserve(bytes) {
            reserve(for: connection)
        } else {
            memory.uploaders.append(connection)
            router.awaitBuffer(for: &connection.pointee.routing)
            connection.state.pause()
            return false
        }
        return true
    }

    private mutating func reserve(for connection: ConnectionPointer) {
        let bytes = connection.state.partial.neededBytes
        connection.pointee.input.reserve(total: bytes)
        connection.pointee.reservedBytes = Int32(bytes)
        memory.reservedBytes += bytes
        noteInput(connection)
    }

    /// Ends a connection's reservation, if it has one, and resumes the clients that then fit.
    @inline(__always)
    mutating func endReservation(of connection: ConnectionPointer, _ router: inout ClusterRouter) {
        guard connection.pointee.reservedBytes > 0 else { return }
        memory.reservedBytes -= Int(connection.pointee.reservedBytes)
        connection.pointee.reservedBytes = 0
        resumeUploaders(&router)
    }

    private mutating func resumeUploaders(_ router: inout ClusterRouter) {
        while let next = memory.uploaders.first, memory.canReserve(next.state.partial.neededBytes) {
            memory.uploaders.removeFirst()
            reserve(for: next)
            next.state.restartCommandTimeout(at: now.second)
            if next.pointee.routing.hasWaitedLong(at: now.instant) {
                next.state.noteLongWaitForBuffer()
            }
            router.endBufferWait(of: next.pointee.routing)
        }
    }

    /// Closes the clients that keep others waiting for a buffer, but hardly fill their own.
    mutating func closeClientsHoldingBuffers(_ router: inout ClusterRouter) {
        guard !memory.uploaders.isEmpty else { return }
        let stalledSince = now.instant.advanced(by: .seconds(-Int(Self.pauseSeconds)))
        closeSenders(below: Self.bufferRate, &router) {
            guard $0.pointee.reservedBytes > 0, !$0.state.isBusy else { return nil }
            return $0.pointee.routing.lastInput < stalledSince ? 0 : $0.pointee.input.count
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
        guard !connection.pointee.isPeer, connection.pointee.reservedBytes == 0 else { return true }
        guard memory.isOverInputLimit, !connection.awaitsBuffer else { return true }
        // Clients that wait for a buffer have one read each, so the connection limit bounds them.
        let waiting = all.reduce(0) { $0 + ($1.awaitsBuffer ? $1.pointee.input.capacity : 0) }
        while memory.inputBytes - memory.reservedBytes - waiting > memory.inputLimit {
            var worst = connection
            // Skip connections whose input is about to be parsed.
            for other in all
            where !other.pointee.isPeer && !other.state.isBatched && !other.state.hasYielded
                && other.pointee.reservedBytes == 0 && !other.awaitsBuffer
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

extension ConnectionPointer {
    /// True for a client that has begun a large value, and does not have the buffer for it yet.
    fileprivate var awaitsBuffer: Bool {
        !pointee.isPeer && pointee.reservedBytes == 0
            && state.partial.neededBytes > DataLoop.uploadThresholdBytes
    }
}
