// Memory that clients hold by what they do not read, or do not finish: who has most goes first.
internal import DataPlane
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Routing
internal import Storage

extension LoopClients {
    /// The time after which a client that has not read or sent a byte counts as stopped, while
    /// memory is short.
    private static let pauseSeconds: UInt32 = 2
    /// Bytes a second that a value has to come with while others can't be stored for want of
    /// memory.
    private static let shortageRate = 256 << 10

    /// The memory that a connection holds.
    private enum Holding {
        /// Copies of replies that it has not read.
        case copies
        /// Stored values that it is being sent: they can't be evicted.
        case pins
    }

    private func bytes(of connection: ConnectionPointer, _ holding: Holding) -> Int {
        guard let output = connection.pointee.output else { return 0 }
        switch holding {
        case .copies:
            let waiting = connection.pointee.routed.map { router.replies.byteCount(of: $0) }
            return output.pointee.bytes.count + (waiting ?? 0)
        case .pins: return output.pointee.pinnedBytes
        }
    }

    // MARK: Replies that nobody reads

    /// Closes a client if unread replies take more than their share of memory: of those that have
    /// stopped reading, the one with the most.
    ///
    /// Who reads, however slowly, is closed only where copies for all together take the loop's part
    /// of the node's memory.
    mutating func closeClientsOverBufferLimit() {
        while memory.isOverUnreadLimit {
            guard closeGreediest(.copies, sparesReaders: !memory.isExhausted) else { return }
        }
    }

    /// Closes the connection that holds the most; false where there is none.
    private mutating func closeGreediest(_ holding: Holding, sparesReaders: Bool) -> Bool {
        var worst: (connection: ConnectionPointer, bytes: Int)?
        for connection in all {
            let bytes = bytes(of: connection, holding)
            guard bytes > worst?.bytes ?? 0, let output = connection.pointee.output,
                now.second &- output.pointee.progressSecond >= Self.pauseSeconds
                    || !sparesReaders && !connection.pointee.isPeer
            else { continue }
            worst = (connection, bytes)
        }
        guard let worst else { return false }
        giveUp(worst.connection, "it does not read its replies")
        return true
    }

    private mutating func giveUp(_ connection: ConnectionPointer, _ reason: String) {
        counters.add(.clientsGivenUp, 1)
        shared.logger.info(
            "closed the connection of a client at \(connection.pointee.peer.placeText): \(reason)")
        close(connection, .error)
    }

    // MARK: Stores that find no room

    /// Large values are sent from, and received into, the stores themselves, and can't be evicted
    /// meanwhile: where others were refused for that, slow clients are closed.
    mutating func closeClientsPinningMemory() {
        let refused = (0..<shards.count).reduce(into: UInt64(0)) { sum, shard in
            sum += shards.withShard(shard) { $0.store.statistics.outOfMemory }
        }
        guard memory.noteRefusedStores(refused, evicts: shared.configuration.evicts) else { return }
        // Those that read go only where the others were not enough.
        while memory.pinnedBytes > memory.share / 4,
            closeGreediest(.pins, sparesReaders: memory.sparesReaders)
        {}
        for connection in all {
            guard connection.pointee.phase == .uploading, !connection.pointee.isPeer,
                let upload = connection.pointee.upload
            else { continue }
            let seconds = Int(now.second) - Int(connection.pointee.partialSecond)
            guard seconds >= Self.pauseSeconds,
                upload.pointee.received < seconds * Self.shortageRate
            else { continue }
            giveUp(connection, "its value comes too slowly while memory is short")
        }
    }

    // MARK: Commands that do not come to an end

    /// Keeps account of a connection's input buffer, whose size may have changed.
    mutating func noteInput(_ connection: ConnectionPointer) {
        let growth = connection.pointee.input.takeGrowth()
        memory.bufferBytes += growth
        if !connection.pointee.isPeer { memory.inputBytes += growth }
    }

    /// Returns true if a connection may keep a part of a command; those with the longest parts are
    /// refused for it, where all together take more than their share.
    ///
    /// Other nodes are not refused: what they send is limited by what they may store.
    mutating func hasInputRoom(for connection: ConnectionPointer) -> Bool {
        while memory.inputBytes > memory.inputLimit && !connection.pointee.isPeer {
            var worst = connection
            // Bytes that are about to be parsed stay where they are.
            for other in all
            where !other.pointee.isPeer && !other.pointee.isBatched && !other.pointee.hasYielded
                && other.pointee.input.capacity > worst.pointee.input.capacity
            {
                worst = other
            }
            if worst == connection { return false }
            refuseInput(worst)
        }
        return true
    }

    /// All connections' partial commands together have used up their share of memory.
    mutating func refuseInput(_ connection: ConnectionPointer) {
        defer {
            close(connection, .error)
            // It counts no more, though the connection is there until its memory is freed.
            connection.pointee.input.release()
            noteInput(connection)
        }
        // In the middle of other replies it would be taken for a part of them.
        guard connection.pointee.output == nil, !hasOutstanding(connection),
            connection.pointee.speech != .binary
        else { return }
        let text: StaticString = "SERVER_ERROR out of memory reading request\r\n"
        connection.pointee.sendLastWords(
            UnsafeRawBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
    }
}
