// Sends replies to client sockets.
internal import CLinux
internal import DataPlane
internal import Glibc
internal import Logging
internal import Primitives
internal import Routing
internal import Storage
internal import TLS

extension LoopClients {
    /// The maximum bytes of unread replies per client; above this the connection is closed.
    private static let outputLimitBytes = 8 << 20

    /// Assigns the shared reply buffer to `connection`, first sending any other connection's
    /// replies.
    @inline(__always)
    mutating func assignReplyBuffer(
        for connection: ConnectionPointer, _ router: inout ClusterRouter
    ) {
        if replyOwner == connection { return }
        if replyOwner != nil { deliver(&router) }
        replyOwner = connection
    }

    /// Sends the buffered replies, keeping whatever the socket does not accept at once.
    mutating func deliver(_ router: inout ClusterRouter) {
        guard let connection = replyOwner else { return }
        replyOwner = nil
        guard reply.count > 0 else { return }
        switch router.release(&reply, of: connection.pointee.routing) {
        case .send: sendComposed(to: connection, &router)
        case .queued(let isFull): if isFull { connection.state.pause() }
        }
    }

    /// Sends the reply buffer without checking for replies pending from other nodes.
    mutating func sendComposed(to connection: ConnectionPointer, _ router: inout ClusterRouter) {
        if connection.state.output != nil { return keep(connection, from: 0, &router) }
        if reply.splices.isEmpty && connection.pointee.tls == nil {
            let bytes = reply.bytes.unsafeBytes
            let count = send(
                connection.pointee.descriptor, bytes.baseAddress, bytes.count, Int32(MSG_NOSIGNAL))
            if count == bytes.count {
                counters.add(.bytesWritten, count)
                reply.bytes.removeAll()
                return
            }
            return settle(
                connection, count >= 0 ? .sent(count) : errno == EAGAIN ? .sent(0) : .failed,
                &router)
        }
        settle(
            connection,
            connection.pointee.transmit(reply.bytes.unsafeBytes, reply.splices, from: 0), &router
        )
    }

    private mutating func settle(
        _ connection: ConnectionPointer, _ result: SendResult, _ router: inout ClusterRouter
    ) {
        noteSession(connection)
        switch result {
        case .failed:
            dropReplies()
            // The commands of a client that has left during a pause are still read to their end.
            if connection.state.hasHungUp && connection.state.stream == nil { return }
            close(connection, reason: .error, &router)
        case .sent(let count):
            counters.add(.bytesWritten, count)
            if count == reply.count {
                dropReplies()
            } else {
                keep(connection, from: count, &router)
            }
        }
    }

    /// Discards the buffered replies and unpins their values.
    mutating func dropReplies() {
        unpin(reply.splices)
        reply.removeAll()
        replyOwner = nil
    }

    func unpin(_ splices: [Splice]) {
        for splice in splices {
            if splice.isExternal {
                shared.restart.inheritedReplies.release(shared.shards.pool)
            } else if splice.isPinned {
                shards.withShard(splice.shard) { $0.unpin(splice.value.token) }
            }
        }
    }

    // MARK: Clients that do not read

    /// Saves the unsent replies, and closes a client that has left too many unread.
    private mutating func keep(
        _ connection: ConnectionPointer, from sent: Int, _ router: inout ClusterRouter
    ) {
        keep(connection, from: sent)
        // Never close a peer link for unread replies, because many clients depend on it.
        if let output = connection.state.output, !connection.pointee.isPeer,
            output.pointee.bytes.count > Self.outputLimitBytes
        {
            let place = connection.pointee.peer.placeText
            shared.logger.info(
                "closed the connection of a client at \(place): it does not read its replies")
            close(connection, reason: .error, &router)
        }
    }

    /// Saves the unsent replies, starting at byte `sent`, and blocks the connection until they are
    /// sent.
    mutating func keep(_ connection: ConnectionPointer, from sent: Int) {
        if let output = connection.state.output {
            let base = output.pointee.bytes.count
            output.pointee.bytes.append(contentsOf: reply.bytes.unsafeBytes)
            for splice in reply.splices { output.pointee.splices.append(splice.shifted(by: base)) }
        } else {
            connection.state.block(
                on: PendingOutput(
                    bytes: Array(reply.bytes.unsafeBytes), splices: reply.splices, sent: sent,
                    progressSecond: now.second))
            setInterest(connection, connection.state.interest)
            counters.add(.blockedConnections, 1)
        }
        memory.addUnreadBytes(reply.bytes.count)
        let pinned = reply.count - reply.bytes.count
        memory.pinnedBytes += pinned
        connection.state.output?.pointee.pinnedBytes += pinned
        reply.removeAll()
    }

    /// Continues sending once the socket is writable again.
    mutating func resume(_ connection: ConnectionPointer, _ router: inout ClusterRouter) {
        guard let output = connection.state.output else { return }
        let result = output.pointee.bytes.withUnsafeBytes { bytes in
            connection.pointee.transmit(bytes, output.pointee.splices, from: output.pointee.sent)
        }
        noteSession(connection)
        guard case .sent(let count) = result else {
            return close(connection, reason: .error, &router)
        }
        counters.add(.bytesWritten, count)
        output.pointee.sent += count
        if count > 0 { output.pointee.progressSecond = now.second }
        guard output.pointee.sent == output.pointee.total else { return }
        dropOutput(connection)
        if let number = connection.pointee.routed { router.review(number) }
        proceed(connection, &router)
    }

    /// Frees a connection's pending output after it was sent or the connection closed.
    mutating func dropOutput(_ connection: ConnectionPointer) {
        guard let output = connection.state.takeOutput() else { return }
        memory.addUnreadBytes(-output.bytes.count)
        memory.pinnedBytes -= output.pinnedBytes
        unpin(output.splices)
        counters.add(.blockedConnections, -1)
    }

    func setInterest(_ connection: ConnectionPointer, _ events: UInt32) {
        guard connection.pointee.interest != events else { return }
        connection.pointee.interest = events
        _ = kiln_epoll_modify(
            epoll, connection.pointee.descriptor, events, UInt64(UInt(bitPattern: connection)))
    }
}
