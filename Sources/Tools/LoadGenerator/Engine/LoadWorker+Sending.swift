// Builds requests and sends them.
import CLinux
import DequeModule
import Glibc
import Platform
import Primitives
import TLS
import ToolClient

extension LoadWorker {
    /// In a closed-loop run, sends a client's next batch of pipelined requests.
    mutating func sendBatch(_ client: Int, at now: Int64) throws(LoadError) {
        guard isSending, allowance > 0 else { return }
        guard isNextReady else { return idle.append(client) }
        let fixed = fixedConnection(of: client)
        for _ in 0..<min(UInt64(plan.settings.pipeline), allowance) {
            guard isNextReady else { break }
            if allowance != .max { allowance -= 1 }
            compose(client, fixed, intended: now, sent: now)
        }
        try flushAll(of: client, fixed)
        if clients[client].outstanding == 0 { park(client) }
    }

    /// False if the next operation of a replay must wait for an earlier one on its key.
    @inline(__always)
    var isNextReady: Bool { replay?.isReady ?? true }

    /// In a closed-loop replay, lets idle clients send the operations that no longer wait.
    mutating func resumeIdle(at now: Int64) throws(LoadError) {
        while allowance > 0, isNextReady, let client = idle.popLast() {
            try sendBatch(client, at: now)
        }
    }

    /// Appends the write of a key that a read on this connection has just missed.
    mutating func fill(_ key: UInt64, on index: Int, at now: Int64) {
        compose(source.write(of: key), 1, connections[index].client, index, now, now)
    }

    /// In an open-loop run, sends the operations whose scheduled time has come, until no client is
    /// free.
    ///
    /// Returns the current time.
    mutating func sendDue(until now: Int64, phaseEnd: Int64) throws(LoadError) -> Int64 {
        guard var schedule else { return now }
        defer { self.schedule = schedule }
        var now = now
        while schedule.next <= now, schedule.next < phaseEnd, allowance > 0, !freeSlots.isEmpty,
            isNextReady
        {
            touched.removeAll(keepingCapacity: true)
            for _ in 0..<Self.dueLimit {
                guard schedule.next <= now, schedule.next < phaseEnd, allowance > 0, isNextReady,
                    let slot = freeSlots.popFirst()
                else { break }
                let intended = schedule.next
                schedule.advance()
                if allowance != .max { allowance -= 1 }
                recording.lag.record(
                    now - max(intended, slot.since, replay?.readyAt ?? 0), count: 1)
                compose(
                    slot.client, fixedConnection(of: slot.client), intended: intended, sent: now)
                touched.append(slot.client)
            }
            for client in touched { try flushAll(of: client, nil) }
            now = monotonicNanoseconds()
        }
        return now
    }

    /// Chooses the connection for a client's next batch of requests, or returns nil if each request
    /// is routed by its key.
    private mutating func fixedConnection(of client: Int) -> Int? {
        switch plan.settings.routing {
        case .sticky: return client
        case .any:
            let server = Int(serverRandom.below(UInt64(connectionsPerClient)))
            return client * connectionsPerClient + server
        default: return nil
        }
    }

    /// Generates the next operation and appends it to the output buffer of each connection
    /// involved.
    private mutating func compose(_ client: Int, _ fixed: Int?, intended: Int64, sent: Int64) {
        let draw = nextDraw(at: sent)
        let keysPerGet = draw.isWrite ? 1 : plan.settings.keysPerGet
        if let fixed {
            compose(draw, keysPerGet, client, fixed, intended, sent)
        } else if keysPerGet == 1 {
            let server = keyServers?.server(of: draw.key, source) ?? 0
            compose(draw, 1, client, client * connectionsPerClient + server, intended, sent)
        } else {
            composeSplit(draw, client, keysPerGet, intended, sent)
        }
    }

    /// Appends an operation that goes to a single connection.
    @inline(__always)
    private mutating func compose(
        _ draw: RequestSource.Draw, _ keysPerGet: Int, _ client: Int, _ index: Int,
        _ intended: Int64, _ sent: Int64
    ) {
        guard let form = begin(draw, keysPerGet, on: index) else {
            replay?.finish(draw.key, at: sent)
            return fail(operation(draw, keysPerGet), client: client, at: sent)
        }
        expect(
            PendingCommand(
                intended: intended, sent: sent, group: -1, keys: Int32(keysPerGet), form: form,
                operation: operation(draw, keysPerGet), key: draw.key), on: index)
    }

    /// Returns the next operation to send.
    ///
    /// Writes that refill missed keys from the simulated origin take priority over new operations.
    @inline(__always)
    private mutating func nextDraw(at now: Int64) -> RequestSource.Draw {
        if missed.count > 0, let key = missed.popFirst(at: now) { return source.write(of: key) }
        if let index = replay?.take() { return source.operation(at: index) }
        return source.next()
    }

    /// Splits a multi-get into one request per server that owns some of its keys.
    private mutating func composeSplit(
        _ draw: RequestSource.Draw, _ client: Int, _ keyCount: Int, _ intended: Int64, _ sent: Int64
    ) {
        var keys: [(server: Int, key: UInt64)] = []
        keys.reserveCapacity(keyCount)
        for number in 0..<keyCount {
            let key = number == 0 ? draw.key : source.nextKey()
            keys.append((keyServers?.server(of: key, source) ?? 0, key))
        }
        let group = groups.begin()
        let parts = (0..<connectionsPerClient).compactMap { server in
            let own = keys.filter { $0.server == server }.map(\.key)
            return own.isEmpty ? nil : (index: client * connectionsPerClient + server, keys: own)
        }
        for part in parts { groups.addPart(group, keys: part.keys.count) }
        for part in parts {
            guard connections[part.index].descriptor >= 0 else {
                // This server's connection is broken, so fail its part of the multi-get now. The
                // multi-get counts as failed once all parts have finished.
                if groups.finishPart(group, hits: 0, failed: true) != nil {
                    fail(.multiGet, client: client, at: sent)
                }
                continue
            }
            let form = source.appendRead(
                of: part.keys, by: wire, to: &connections[part.index].output)
            expect(
                PendingCommand(
                    intended: intended, sent: sent, group: group, keys: Int32(part.keys.count),
                    form: form, operation: .multiGet), on: part.index)
        }
    }

    private func operation(_ draw: RequestSource.Draw, _ keysPerGet: Int) -> OperationKind {
        draw.isDelete ? .delete : draw.isWrite ? .set : keysPerGet > 1 ? .multiGet : .get
    }

    /// Encodes an operation into a connection's output buffer, and returns the form of reply to
    /// expect, or nil if the connection is broken.
    @inline(__always)
    private mutating func begin(
        _ draw: RequestSource.Draw, _ keysPerGet: Int, on index: Int
    ) -> ReplyForm? {
        guard connections[index].descriptor >= 0 else { return nil }
        if draw.isDelete {
            source.appendDelete(draw.key, by: wire, to: &connections[index].output)
            return wire == .binary ? .binary : .deleted
        }
        if draw.isWrite {
            source.appendWrite(
                draw.key, values.bytes(draw.valueBytes),
                ttlSeconds: draw.ttlSeconds ?? plan.settings.ttlSeconds,
                by: wire, to: &connections[index].output)
            return wire == .binary ? .binary : .stored
        }
        if keysPerGet == 1 {
            return source.appendRead(draw.key, by: wire, to: &connections[index].output)
        }
        var keys = [draw.key]
        keys.reserveCapacity(keysPerGet)
        for _ in 1..<keysPerGet { keys.append(source.nextKey()) }
        return source.appendRead(of: keys, by: wire, to: &connections[index].output)
    }

    @inline(__always)
    private mutating func expect(_ command: PendingCommand, on index: Int) {
        connections[index].pending.append(command)
        clients[connections[index].client].outstanding += 1
        outstanding += 1
        recording.serverRequests[connections[index].server] += 1
    }

    /// Sends the output of the client's connections.
    private mutating func flushAll(of client: Int, _ fixed: Int?) throws(LoadError) {
        if let fixed { return try flush(fixed) }
        let first = client * connectionsPerClient
        for index in first..<(first + connectionsPerClient) {
            if connections[index].output.count > connections[index].flushed { try flush(index) }
        }
    }

    /// Writes a connection's buffered output, and asks epoll to report writability if the socket
    /// buffer fills up.
    mutating func flush(_ index: Int) throws(LoadError) {
        guard connections[index].descriptor >= 0, !connections[index].awaitsRoom else { return }
        let bytes = connections[index].output.unsafeBytes
        while connections[index].flushed < bytes.count {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[connections[index].flushed...])
            let count =
                connections[index].channel?.tls?.send(connections[index].descriptor, rest)
                ?? send(
                    connections[index].descriptor, rest.baseAddress, rest.count,
                    Int32(MSG_NOSIGNAL))
            if count > 0 {
                connections[index].flushed += count
            } else if count < 0 && errno == EAGAIN {
                return awaitRoom(index, true)
            } else if count >= 0 || errno != EINTR {
                return try lose(index, reason: systemText(errno))
            }
        }
        connections[index].output.removeAll()
        connections[index].flushed = 0
    }

    /// Sends the remaining output once the socket is writable again.
    mutating func flushRest(_ index: Int) throws(LoadError) {
        guard try finishConnecting(index) else { return }
        awaitRoom(index, false)
        try flush(index)
    }

    private mutating func awaitRoom(_ index: Int, _ awaits: Bool) {
        connections[index].awaitsRoom = awaits
        let bits = EPOLLIN.rawValue | (awaits ? EPOLLOUT.rawValue : 0)
        _ = kiln_epoll_modify(epoll, connections[index].descriptor, bits, UInt64(index))
    }
}
