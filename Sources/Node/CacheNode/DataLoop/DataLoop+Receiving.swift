// Reads from sockets into input windows.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Routing

extension DataLoop {
    /// The minimum growth of a connection's private input buffer, in bytes.
    ///
    /// A partial command up to this size is copied back to the shared receive buffer.
    private static let privateReceiveBytes = 4 << 10

    /// Reads the available input from a connection.
    @inline(__always)
    mutating func receive(_ connection: ConnectionPointer) {
        if connection.state.hasYielded { return }
        if connection.state.upload != nil { return receiveUpload(connection) }
        if arenaUsed + Self.receiveBytes > arenaBytes || windowCount == Self.eventLimit {
            readClock()
            processWindows()
            if connection.state.isClosed { return }
        }
        let have = connection.pointee.input.count
        if have > 0 {
            guard clients.hasInputRoom(for: connection, &router) else {
                return clients.refuseInput(connection, &router)
            }
            if have > Self.privateReceiveBytes
                || connection.state.partial.neededBytes > Self.receiveBytes
            {
                return receivePrivately(connection, have)
            }
        }
        let start = arena + arenaUsed
        // Copy any partial command to the shared buffer and read there. A pipelining client almost
        // always leaves one, and its small private buffer would allow only tiny reads.
        if let part = connection.pointee.input.base {
            start.copyMemory(from: part, byteCount: have)
        }
        let count = clients.receive(connection, start + have, Self.receiveBytes - have)
        guard clients.noteReceived(count, connection, &router) else { return }
        connection.pointee.input.release()
        // Start the next window on a new cache line.
        arenaUsed += (have + count + 63) & ~63
        addWindow(connection, start, have + count, isPrivate: false)
    }

    /// The maximum number of bytes buffered for a long multi-key read.
    ///
    /// The limit bounds copying, because the unparsed bytes are moved after each partial reply.
    private static let restBytes = 4 << 20

    /// Keeps receiving a long retrieval line while its first replies are unread, because many
    /// clients send the whole line before they read.
    mutating func receiveRest(_ connection: ConnectionPointer) {
        let have = connection.pointee.input.count
        guard connection.state.partial.retrieval != nil, have < Self.restBytes,
            !clients.memory.isOverInputLimit
        else { return clients.setInterest(connection, EPOLLOUT.rawValue) }
        connection.pointee.input.reserve(max(have, Self.privateReceiveBytes))
        clients.noteInput(connection)
        guard let base = connection.pointee.input.base else { return }
        let count = clients.receive(
            connection, base + have, connection.pointee.input.capacity - have)
        // Only part of a TLS record may have arrived.
        if count < 0, errno == EAGAIN || errno == EINTR { return }
        // EOF is handled after the pending replies are sent.
        guard count > 0 else { return clients.setInterest(connection, EPOLLOUT.rawValue) }
        _ = clients.noteReceived(count, connection, &router)
        connection.pointee.input.count += count
    }

    /// Receives into the connection's own buffer after `have` bytes, keeping a command contiguous.
    private mutating func receivePrivately(_ connection: ConnectionPointer, _ have: Int) {
        let needed = connection.state.partial.neededBytes
        if needed > max(have, Self.uploadThresholdBytes) {
            // The parser announces such a size only for a peer, or once part of it has arrived.
            guard clients.reserveInput(for: connection, &router) else { return }
        } else {
            let step = max(have, Self.privateReceiveBytes)
            connection.pointee.input.reserve(needed > have ? min(needed - have, step) : step)
        }
        clients.noteInput(connection)
        guard let base = connection.pointee.input.base else { return }
        let room = connection.pointee.input.capacity - have
        let count = clients.receive(connection, base + have, room)
        guard clients.noteReceived(count, connection, &router) else { return }
        connection.pointee.input.count += count
        addWindow(connection, base, have + count, isPrivate: true)
    }

    /// Receives a part of a large value straight into storage.
    private mutating func receiveUpload(_ connection: ConnectionPointer) {
        guard let upload = connection.state.upload else { return }
        let destination = upload.pointee.value.destination
        let left = destination.count - upload.pointee.received
        let count = withUnsafeMutablePointer(to: &upload.pointee.tail) { tail in
            let rest = UnsafeMutableRawPointer(tail) + upload.pointee.tailReceived
            let value = destination.baseAddress.map { $0 + upload.pointee.received }
            if connection.pointee.tls != nil {
                // Read the value and its terminator separately; with TLS, the second read is
                // usually served from the session's buffer.
                guard left > 0, let value else {
                    return clients.receive(connection, rest, 2 - upload.pointee.tailReceived)
                }
                return clients.receive(connection, value, left)
            }
            var parts = (
                iovec(iov_base: value, iov_len: left),
                iovec(iov_base: rest, iov_len: 2 - upload.pointee.tailReceived)
            )
            return withUnsafeMutableBytes(of: &parts) { raw in
                readv(
                    connection.pointee.descriptor,
                    raw.assumingMemoryBound(to: iovec.self).baseAddress, 2)
            }
        }
        guard clients.noteReceived(count, connection, &router) else { return }
        upload.pointee.noteReceived(count)
        guard upload.pointee.isComplete else { return }
        if windowCount == Self.eventLimit {
            readClock()
            processWindows()
        }
        // Add an empty input window, so that the write is executed in order with this iteration's
        // other requests.
        addWindow(connection, arena, 0, isPrivate: false)
    }

    // MARK: Buffered input

    /// Queues the commands that connections left buffered in earlier iterations for parsing.
    mutating func continueYielded() {
        for connection in clients.takeYielded()
        where connection.state.mayEnterBatch {
            guard let base = connection.pointee.input.base, connection.pointee.input.count > 0
            else { continue }
            if windowCount == Self.eventLimit { processWindows() }
            addWindow(connection, base, connection.pointee.input.count, isPrivate: true)
        }
    }

    /// Receives from the connections that have input left in their TLS session.
    mutating func continueDecrypting() {
        for connection in clients.takeUnread() where clients.canProcessBufferedInput(connection) {
            receive(connection)
        }
    }

    // MARK: Windows

    private mutating func addWindow(
        _ connection: ConnectionPointer, _ base: UnsafeMutableRawPointer, _ count: Int,
        isPrivate: Bool
    ) {
        connection.state.enterBatch()
        (windows + windowCount).initialize(
            to: InputSlice(connection: connection, base: base, count: count, isPrivate: isPrivate))
        windowCount += 1
    }

    /// Parses and executes all received input, sends the replies and saves any partial commands.
    mutating func processWindows() {
        guard windowCount > 0 else { return }
        clients.closeCutConnections(&router)
        for window in 0..<windowCount { parse(window) }
        runBatch()
        clients.deliver(&router)
        for window in 0..<windowCount { finish(window) }
        windowCount = 0
        arenaUsed = 0
        oneHop.seesPeers = false
        recordLatencies()
    }

    private mutating func recordLatencies() {
        let end = shared.clock.now
        let elapsed = UInt64(max(0, end.nanoseconds - now.instant.nanoseconds))
        latencies.flush(to: counters, nanoseconds: elapsed)
        counters.raise(.longestTurn, to: elapsed)
    }

    /// Saves a connection's unparsed input for the next iteration.
    private mutating func finish(_ window: Int) {
        let connection = windows[window].connection
        let parsed = windows[window].parsed
        let left = windows[window].count - parsed
        connection.state.leaveBatch(hasRest: left > 0, hasParsed: parsed > 0, at: now.second)
        guard !connection.state.isClosed else { return }
        if connection.state.isBehindStall, left == 0, connection.state.upload == nil {
            connection.state.isBehindStall = SocketProbe.hasBacklog(connection.pointee.descriptor)
        }
        if connection.state.isClosing {
            connection.pointee.input.release()
        } else if windows[window].isPrivate {
            connection.pointee.input.consume(parsed)
            if parsed > 0 { clients.endReservation(of: connection, &router) }
        } else if left > 0 {
            connection.pointee.input.append(windows[window].base + parsed, count: left)
        }
        clients.noteInput(connection)
        if connection.state.isClosing,
            connection.state.nextStep(hasOutstanding: router.hasOutstanding(connection)) == .close
        {
            clients.close(connection, &router)
        }
    }

    /// Discards a client's remaining input and closes the connection once its replies are sent.
    func endInError(_ window: Int) {
        windows[window].parsed = windows[window].count
        windows[window].connection.state.beginClosing(.error)
    }
}
