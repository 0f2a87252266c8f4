// Closes idle and stalled connections.
internal import CLinux
internal import Glibc
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Synchronization
internal import TLS

extension LoopClients {
    /// Closes idle and stalled connections, checking once per second.
    mutating func closeIdle() {
        let second = now.second
        let limit = UInt32(shared.live.idleTimeoutSeconds.load(ordering: .relaxed))
        guard second != lastIdleCheckSecond else { return }
        lastIdleCheckSecond = second
        noteReaders(second)
        closeClientsOverBufferLimit()
        closeClientsPinningMemory()
        for connection in all {
            if hasMissedLoginDeadline(connection, second)
                || connection.pointee.hasStalled(at: second)
                || connection.pointee.isTooSlow(at: second)
            {
                counters.add(.clientsGivenUp, 1)
                refuseUnfinishedBinary(connection)
                close(connection, .error)
                continue
            }
            // A client that is receiving a stream or a long reply is not idle.
            if connection.pointee.phase == .streaming || connection.pointee.isBlocked { continue }
            if connection.pointee.isPeer || hasOutstanding(connection) { continue }
            if limit > 0 && second &- connection.pointee.lastActiveSecond >= limit {
                counters.add(.idleKicks, 1)
                close(connection, .idleTimeout)
            }
        }
    }

    /// Detects the progress of slow readers by checking the kernel's send queue.
    ///
    /// epoll is too coarse for this: it reports a socket as writable only once a third of the send
    /// buffer is free, which can be a megabyte or more.
    private func noteReaders(_ second: UInt32) {
        guard memory.unreadBytes > 0 || memory.pinnedBytes > 0 else { return }
        for connection in all {
            guard let output = connection.pointee.output else { continue }
            let queued = kiln_queued_bytes(connection.pointee.descriptor)
            if queued < output.pointee.queuedBytes { output.pointee.progressSecond = second }
            output.pointee.queuedBytes = queued
        }
    }

    // MARK: Unauthenticated connections

    /// Returns true if a connection has not yet completed its TLS handshake or login.
    private func isUnauthenticated(_ connection: ConnectionPointer) -> Bool {
        guard connection.pointee.admissionSecond != 0 else { return false }
        let isKnown = shared.accounts == nil || connection.pointee.account != nil
        guard isKnown && connection.pointee.tls?.isReady != false else { return true }
        connection.pointee.admissionSecond = 0
        return false
    }

    /// Returns true if a connection has missed the deadline for its TLS handshake or login.
    private func hasMissedLoginDeadline(_ connection: ConnectionPointer, _ second: UInt32) -> Bool {
        guard isUnauthenticated(connection) else { return false }
        // Do not time out a client while the node is checking its password.
        return second >= connection.pointee.admissionSecond
            && connection.pointee.phase != .streaming
    }

    /// Closes the unauthenticated connections of the host that has the most of them.
    ///
    /// Connections opened in the current second are spared.
    mutating func makeRoom() {
        var strangers: [PeerAddress.Host?: [ConnectionPointer]] = [:]
        for connection in all {
            guard isUnauthenticated(connection), connection.pointee.phase != .streaming,
                now.second &+ LoopEncryption.admissionSeconds > connection.pointee.admissionSecond
            else { continue }
            strangers[connection.pointee.peer.host, default: []].append(connection)
        }
        let most = strangers.values.max { $0.count < $1.count } ?? []
        counters.add(.clientsGivenUp, most.count)
        for connection in most { close(connection) }
    }

    // MARK: Binary requests on text-only listeners

    /// Sends an error to a client that timed out in the middle of a binary request header.
    private mutating func refuseUnfinishedBinary(_ connection: ConnectionPointer) {
        let input = UnsafeRawBufferPointer(
            start: connection.pointee.input.base, count: connection.pointee.input.count)
        let isAtCommand =
            connection.pointee.phase == .commands || connection.pointee.phase == .login
        guard input.first == BinaryHeader.requestMagic, isAtCommand,
            connection.pointee.detectedProtocol == .text, connection.pointee.output == nil,
            !hasOutstanding(connection)
        else { return }
        var refusal = ByteWriter(capacity: 256)
        RefusedRequest(input).appendRefusal(to: &refusal)
        connection.pointee.sendFinalMessage(refusal.unsafeBytes)
        noteBinary(connection)
    }

    /// Counts a rejected binary request and logs a rate-limited warning.
    func noteBinary(_ connection: ConnectionPointer) {
        counters.add(.protocolErrors, 1)
        shared.warnings.warnOfBinaryClient(connection.pointee.peer, at: now.instant)
    }
}
