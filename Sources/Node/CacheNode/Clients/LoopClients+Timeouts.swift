// Closes idle and stalled connections.
internal import CLinux
internal import Glibc
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing
internal import Synchronization
internal import TLS

extension LoopClients {
    /// Closes idle and stalled connections, checking once per second.
    mutating func closeIdle(_ router: inout ClusterRouter) {
        let second = now.second
        guard second != lastReview.second else { return }
        let limit = UInt32(clamping: shared.live.idleTimeoutSeconds)
        // `stats security` lists the clients without a protection by the time of this check.
        lastReview = (second, shared.transition.hasEntries(since: lastReview.second))
        noteReaders(second)
        closeClientsOverBufferLimit(&router)
        closeClientsPinningMemory(&router)
        closeClientsHoldingBuffers(&router)
        reviewRegions()
        for connection in all {
            guard shared.transition.review(connection, shared, at: second) else {
                close(connection, &router)
                continue
            }
            let timeout = connection.state.timeout(
                at: second, idleSeconds: limit, isHandshaking: connection.pointee.isHandshaking,
                hasOutstanding: router.hasOutstanding(connection))
            switch timeout {
            case .admission, .stall, .slowCommand:
                counters.add(.clientsGivenUp, 1)
                refuseUnfinishedBinary(connection, router)
                close(connection, reason: .error, &router)
            case .idle:
                counters.add(.idleKicks, 1)
                close(connection, reason: .idleTimeout, &router)
            case nil:
                if connection.state.hasTimeout(idleSeconds: limit) { lastReview.hasTimeouts = true }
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
            guard let output = connection.state.output else { continue }
            let queued = kiln_queued_bytes(connection.pointee.descriptor)
            if queued < output.pointee.queuedBytes { output.pointee.progressSecond = second }
            output.pointee.queuedBytes = queued
        }
    }

    // MARK: Unauthenticated connections

    /// Closes the unauthenticated connections of the host that has the most of them.
    ///
    /// Connections opened in the current second are spared.
    mutating func makeRoom(_ router: inout ClusterRouter) {
        var strangers: [PeerAddress.Host?: [ConnectionPointer]] = [:]
        for connection in all {
            let isHandshaking = connection.pointee.isHandshaking
            guard connection.state.isDispensable(at: now.second, isHandshaking: isHandshaking)
            else { continue }
            strangers[connection.pointee.peer.host, default: []].append(connection)
        }
        let most = strangers.values.max { $0.count < $1.count } ?? []
        counters.add(.clientsGivenUp, most.count)
        for connection in most { close(connection, &router) }
    }

    // MARK: Binary requests on text-only listeners

    /// Sends an error to a client that timed out in the middle of a binary request header.
    private mutating func refuseUnfinishedBinary(
        _ connection: ConnectionPointer, _ router: borrowing ClusterRouter
    ) {
        let input = UnsafeRawBufferPointer(
            start: connection.pointee.input.base, count: connection.pointee.input.count)
        let isAtCommand =
            connection.state.readsCommands || connection.state.isLoggingIn
        guard input.first == BinaryHeader.requestMagic, isAtCommand,
            connection.state.detectedProtocol == .text, connection.state.output == nil,
            !router.hasOutstanding(connection)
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
