// Clients that let the node wait, or that nobody uses.
internal import CLinux
internal import Glibc
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Synchronization
internal import TLS

extension LoopClients {
    /// Closes connections that nobody uses, and those whose clients let the node wait; once a
    /// second.
    mutating func closeIdle() {
        let second = now.second
        let limit = UInt32(shared.live.idleTimeoutSeconds.load(ordering: .relaxed))
        guard second != lastIdleCheckSecond else { return }
        lastIdleCheckSecond = second
        noteReaders(second)
        closeClientsOverBufferLimit()
        closeClientsPinningMemory()
        for connection in all {
            if isUninvited(connection, second) || connection.pointee.hasStalled(at: second)
                || connection.pointee.isTooSlow(at: second)
            {
                counters.add(.clientsGivenUp, 1)
                refuseUnfinishedBinary(connection)
                close(connection, .error)
                continue
            }
            // Who watches or reads a dump, or a long reply, has nothing to say meanwhile.
            if connection.pointee.phase == .streaming || connection.pointee.isBlocked { continue }
            if connection.pointee.isPeer || hasOutstanding(connection) { continue }
            if limit > 0 && second &- connection.pointee.lastActiveSecond >= limit {
                counters.add(.idleKicks, 1)
                close(connection, .idleTimeout)
            }
        }
    }

    /// Notes which clients read their replies, though too slowly for the kernel to take more: it
    /// waits until a third of its buffer is free, which is a megabyte and more.
    private func noteReaders(_ second: UInt32) {
        guard memory.unreadBytes > 0 || memory.pinnedBytes > 0 else { return }
        for connection in all {
            guard let output = connection.pointee.output else { continue }
            let queued = kiln_queued_bytes(connection.pointee.descriptor)
            if queued < output.pointee.queuedBytes { output.pointee.progressSecond = second }
            output.pointee.queuedBytes = queued
        }
    }

    // MARK: Strangers

    /// Returns true if a connection has still to greet or to log in.
    private func isStranger(_ connection: ConnectionPointer) -> Bool {
        guard connection.pointee.admissionSecond != 0 else { return false }
        let isKnown = shared.accounts == nil || connection.pointee.account != nil
        guard isKnown && connection.pointee.tls?.isReady != false else { return true }
        connection.pointee.admissionSecond = 0
        return false
    }

    /// Returns true if a new connection has had its time to greet and has not.
    private func isUninvited(_ connection: ConnectionPointer, _ second: UInt32) -> Bool {
        guard isStranger(connection) else { return false }
        // While its password is being checked, the client waits for the node.
        return second >= connection.pointee.admissionSecond
            && connection.pointee.phase != .streaming
    }

    /// Closes connections that should have greeted or logged in by now: those of the machine with
    /// most of them.
    mutating func makeRoom() {
        var strangers: [PeerAddress.Host?: [ConnectionPointer]] = [:]
        for connection in all {
            guard isStranger(connection), connection.pointee.phase != .streaming,
                now.second &+ LoopEncryption.admissionSeconds > connection.pointee.admissionSecond
            else { continue }
            strangers[connection.pointee.peer.host, default: []].append(connection)
        }
        let most = strangers.values.max { $0.count < $1.count } ?? []
        counters.add(.clientsGivenUp, most.count)
        for connection in most { close(connection) }
    }

    // MARK: Binary requests where text alone is spoken

    /// Answers a client that has not completed the header of a binary request in its time.
    private mutating func refuseUnfinishedBinary(_ connection: ConnectionPointer) {
        let input = UnsafeRawBufferPointer(
            start: connection.pointee.input.base, count: connection.pointee.input.count)
        let isAtCommand =
            connection.pointee.phase == .commands || connection.pointee.phase == .login
        guard input.first == BinaryHeader.requestMagic, isAtCommand,
            connection.pointee.speech == .text, connection.pointee.output == nil,
            !hasOutstanding(connection)
        else { return }
        var refusal = ByteWriter(capacity: 256)
        RefusedRequest(input).appendRefusal(to: &refusal)
        connection.pointee.sendLastWords(refusal.unsafeBytes)
        noteBinary(connection)
    }

    /// Counts a request of the binary protocol, and warns of it now and then.
    func noteBinary(_ connection: ConnectionPointer) {
        counters.add(.protocolErrors, 1)
        shared.warnOfBinaryClient(connection.pointee.peer, at: now.instant)
    }
}
