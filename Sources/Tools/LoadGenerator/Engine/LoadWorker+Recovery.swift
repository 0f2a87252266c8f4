// Handling of broken connections.
import CLinux
import DequeModule
import Glibc
import Platform
import Primitives
import TLS
import ToolClient

extension LoadWorker {
    /// Handles a broken connection.
    ///
    /// By default this ends the run. With `--on-error continue`, the requests in flight count as
    /// errors and a reconnect is scheduled.
    mutating func lose(_ index: Int, reason: String) throws(LoadError) {
        guard plan.settings.continuesOnError else {
            throw .connectionLost(
                server: plan.servers[connections[index].server].name, reason: reason)
        }
        let now = monotonicNanoseconds()
        let client = connections[index].client
        hangUp(index)
        connections[index].awaitsRoom = false
        connections[index].isConnecting = false
        connections[index].output.removeAll()
        connections[index].flushed = 0
        connections[index].replies.reset()
        connections[index].reopensAt = now + Self.reopenNanoseconds
        broken.append(index)
        while let command = connections[index].pending.popFirst() {
            clients[client].outstanding -= 1
            outstanding -= 1
            replay?.finish(command.key, at: now)
            if command.group < 0 {
                fail(command.operation, client: client, at: now)
            } else if groups.finishPart(command.group, hits: 0, failed: true) != nil {
                fail(.multiGet, client: client, at: now)
            }
        }
        if !plan.isOpenLoop && clients[client].outstanding == 0 { park(client) }
    }

    /// Closes a connection's socket.
    func hangUp(_ index: Int) {
        if connections[index].channel == nil && connections[index].descriptor >= 0 {
            close(connections[index].descriptor)
        }
        connections[index].channel = nil
        connections[index].descriptor = -1
    }

    /// Treats all connections with requests in flight as broken if no reply has arrived for
    /// `silenceSeconds`.
    mutating func noticeSilence(at now: Int64) throws(LoadError) {
        if outstanding == 0 { lastHeard = now }
        guard now - lastHeard > Int64(Self.silenceSeconds) * 1_000_000_000 else { return }
        lastHeard = now
        for index in 0..<(clientCount * connectionsPerClient)
        where !connections[index].pending.isEmpty {
            let server = plan.servers[connections[index].server].name
            guard plan.settings.continuesOnError else {
                throw .timedOut(server: server, seconds: Self.silenceSeconds)
            }
            try lose(index, reason: "no answer within \(Self.silenceSeconds) s")
        }
    }

    /// Records an operation that could not be sent or lost its connection.
    mutating func fail(_ operation: OperationKind, client: Int, at now: Int64) {
        recording.failed(operation, line: nil, at: now)
        shown.errors += 1
        if plan.isOpenLoop { freeSlots.append(FreeSlot(client: client, since: now)) }
    }

    /// Pauses a client that has no open connection, until the next reconnect attempt.
    mutating func park(_ client: Int) {
        guard isSending, !plan.isOpenLoop, !clients[client].isParked else { return }
        clients[client].isParked = true
        parked.append(client)
    }

    /// Reopens broken connections whose retry delay has passed, and resumes paused clients.
    mutating func recover(at now: Int64) throws(LoadError) {
        let due = broken.filter { connections[$0].reopensAt <= now }
        guard !due.isEmpty || broken.isEmpty else { return }
        broken.removeAll { connections[$0].reopensAt <= now }
        for index in due { try reopen(index, at: now) }
        let resting = parked
        parked = []
        for client in resting {
            clients[client].isParked = false
            if clients[client].outstanding == 0 { try sendBatch(client, at: now) }
        }
    }

    private mutating func reopen(_ index: Int, at now: Int64) throws(LoadError) {
        do throws(LoadError) {
            if plan.servers[connections[index].server].security != .none {
                return try reopenProtected(index)
            }
            let descriptor = try plan.servers[connections[index].server].startConnecting()
            connections[index].descriptor = descriptor
            connections[index].isConnecting = true
            connections[index].awaitsRoom = true
            let bits = EPOLLIN.rawValue | EPOLLOUT.rawValue
            _ = kiln_epoll_add(epoll, descriptor, bits, UInt64(index))
        } catch .cannotConnect {
            connections[index].reopensAt = now + Self.reopenNanoseconds
            broken.append(index)
        }
    }

    /// Reopens a connection that needs TLS or a login.
    ///
    /// For simplicity, the thread blocks during the handshake and the login.
    private mutating func reopenProtected(_ index: Int) throws(LoadError) {
        let channel = try plan.servers[connections[index].server].connect(
            workspace, for: wire)
        ResolvedAddress.makeNonblocking(channel.descriptor)
        connections[index].channel = channel
        connections[index].descriptor = channel.descriptor
        _ = kiln_epoll_add(epoll, channel.descriptor, EPOLLIN.rawValue, UInt64(index))
    }

    /// Completes a pending non-blocking connect, and returns false if it failed.
    mutating func finishConnecting(_ index: Int) throws(LoadError) -> Bool {
        guard connections[index].isConnecting else { return true }
        var code: Int32 = 0
        var size = socklen_t(MemoryLayout<Int32>.size)
        getsockopt(connections[index].descriptor, SOL_SOCKET, SO_ERROR, &code, &size)
        guard code == 0 else {
            try lose(index, reason: systemText(code))
            return false
        }
        connections[index].isConnecting = false
        return true
    }
}
