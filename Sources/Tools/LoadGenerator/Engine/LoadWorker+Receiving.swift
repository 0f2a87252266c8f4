// Receives replies, records them, and lets their clients send the next requests.
import DequeModule
import Glibc
import Platform
import TLS
import ToolClient

extension LoadWorker {
    /// Reads the available data from connection `index` and handles every complete reply.
    mutating func receive(_ index: Int) throws(LoadError) {
        guard connections[index].descriptor >= 0 else { return }
        while true {
            let tls = connections[index].channel?.tls
            let count =
                tls?.receive(connections[index].descriptor, into: received)
                ?? recv(connections[index].descriptor, received.baseAddress, received.count, 0)
            if count < 0 && errno == EINTR { continue }
            if count < 0 && errno == EAGAIN { return }
            guard count > 0 else {
                let reason = count == 0 ? "closed by the server" : systemText(errno)
                return try lose(index, reason: reason)
            }
            try consume(UnsafeRawBufferPointer(rebasing: received[..<count]), on: index)
            if count < received.count && tls?.hasUnread != true { return }
        }
    }

    /// Parses the replies in `bytes` and records their latencies.
    ///
    /// Consecutive replies with the same send time and operation are recorded in a single call.
    private mutating func consume(
        _ bytes: UnsafeRawBufferPointer, on index: Int
    ) throws(LoadError) {
        let now = monotonicNanoseconds()
        lastHeard = now
        let client = connections[index].client
        var run: (command: PendingCommand, count: UInt64, keys: UInt64, hits: UInt64)?
        var position = 0
        var hasFilled = false
        while position < bytes.count {
            guard let command = connections[index].pending.first else {
                throw unexpected("a reply without a request", on: index)
            }
            guard
                let outcome = connections[index].replies.next(
                    in: bytes, at: &position, form: command.form)
            else { break }
            connections[index].pending.removeFirst()
            clients[client].outstanding -= 1
            outstanding -= 1
            var isFilling = false
            switch outcome {
            case .answered(let hits) where command.group < 0:
                if hits == 0, command.operation == .get {
                    isFilling = miss(command.key, on: index, at: now)
                }
                if let present = run, present.command.sent == command.sent,
                    present.command.intended == command.intended,
                    present.command.operation == command.operation
                {
                    run = (
                        command, present.count + 1, present.keys + UInt64(command.keys),
                        present.hits + UInt64(hits)
                    )
                } else {
                    record(run, at: now)
                    run = (command, 1, UInt64(command.keys), UInt64(hits))
                }
            case .answered(let hits):
                finishPart(command, hits: hits, failure: nil, at: now)
            case .failed(let line):
                shown.errors += 1
                if command.group < 0 {
                    recording.failed(command.operation, line: line, at: now)
                } else {
                    finishPart(command, hits: 0, failure: line, at: now)
                }
            case .garbage(let text): throw unexpected(text, on: index)
            }
            // A fill takes over its read's key and place in the pipeline.
            hasFilled = hasFilled || isFilling
            guard !isFilling else { continue }
            replay?.finish(command.key, at: now)
            if plan.isOpenLoop { freeSlot(of: client, command, at: now) }
        }
        record(run, at: now)
        if hasFilled { return try flush(index) }
        if !plan.isOpenLoop && clients[client].outstanding == 0 { try sendBatch(client, at: now) }
    }

    /// Handles a miss, and returns true if the key is being stored now.
    ///
    /// Otherwise the key is stored after the simulated origin's delay, if an origin is simulated.
    private mutating func miss(_ key: UInt64, on index: Int, at now: Int64) -> Bool {
        if plan.settings.fillsMisses {
            fill(key, on: index, at: now)
        } else if let seconds = plan.settings.originSeconds {
            missed.append(key, due: now + Int64(seconds * 1e9))
        }
        return plan.settings.fillsMisses
    }

    @inline(__always)
    private mutating func record(
        _ run: (command: PendingCommand, count: UInt64, keys: UInt64, hits: UInt64)?, at now: Int64
    ) {
        guard let run else { return }
        recording.answered(
            run.command, count: run.count, keys: run.keys, hits: run.hits, at: now,
            isOpenLoop: plan.isOpenLoop)
        shown.requests += run.count
        shown.latencies &+= UInt64(max(now - run.command.intended, 0)) &* run.count
        if run.command.operation.isRead {
            shown.keysRead += run.keys
            shown.hits += run.hits
        }
    }

    /// Records one server's reply to a multi-get that was split across servers.
    ///
    /// The multi-get is complete once all those servers have replied.
    private mutating func finishPart(
        _ command: PendingCommand, hits: Int, failure: String?, at now: Int64
    ) {
        guard
            let read = groups.finishPart(command.group, hits: hits, failed: failure != nil)
        else { return }
        if read.failed {
            recording.failed(.multiGet, line: failure, at: now)
        } else {
            record((command, 1, UInt64(read.keys), UInt64(read.hits)), at: now)
        }
    }

    /// In an open-loop run, lets `client` send another operation now that one has finished.
    private mutating func freeSlot(of client: Int, _ command: PendingCommand, at now: Int64) {
        if command.group >= 0 && groups.isOpen(command.group) { return }
        freeSlots.append(FreeSlot(client: client, since: now))
    }

    private func unexpected(_ text: String, on index: Int) -> LoadError {
        .unexpectedReply(server: plan.servers[connections[index].server].name, reply: text)
    }
}
