// Uploads and oversize values. Simulated values are all small: an upload is a write whose value
// arrives some time after its command line, and an oversize value is only announced.

import DataPlane
import MemcacheProtocol
import Placement
import Primitives
import Routing

extension WholeCluster {
    /// Handles the command line of an upload; if no upload begins, the write stays buffered.
    mutating func beginUpload(
        _ operation: ClusterOperation, _ connection: ClusterConnection, _ loop: ClusterLoop
    ) throws(Finding) {
        let (key, hash) = (keys[operation.key], hashes[operation.key])
        guard let notBefore = key.withUnsafeBytes({ loop.router.placeUpload($0, hash) }) else {
            return
        }
        var hasFailed = false
        operation.sent.withCommand(key) { write in
            let start = loop.router.beginUpload(
                write, of: connection.routing, notBefore: loop.host.memory.bound(notBefore),
                reply: &loop.reply)
            switch consume start {
            case .begun(let upload): connection.upload = consume upload
            case .mustBuffer: break
            case .failed: hasFailed = true
            }
        }
        guard !hasFailed else { throw Finding("small values fit", operation.brief) }
        world.coverage.add(connection.isUploading ? .uploads : .uploadsBuffered)
        if connection.isUploading {
            world.note("m\(loop.address.machine).\(loop.number) receives \(operation.brief)")
        }
    }

    /// Handles the arrival of an upload's value.
    mutating func finishUpload(
        _ operation: ClusterOperation, _ connection: ClusterConnection, _ loop: ClusterLoop
    ) throws(Finding) {
        guard let upload = connection.upload.take() else { return }
        let (sent, start) = (operation.sent, loop.reply.bytes.count)
        upload.destination.copyBytes(
            from: sent.bytes.dropFirst(sent.command.lineCount).prefix(sent.command.valueCount))
        let snapshot = snapshot(operation.key, connection, loop)
        let end = loop.router.finishUpload(
            upload, isWhole: true, of: &connection.routing, behind: &loop.reply)
        if case .flushing = end { return waitForFlush(operation, connection, loop) }
        try judgeFlushOrder(of: operation, loop)
        switch end {
        case .executed: try judge(operation, since: snapshot, start, connection, loop)
        case .forwarded:
            world.coverage.add(.uploadsRedirected)
            connection.note([operation], loop)
        case .refused, .flushing: world.coverage.add(.withheld)
        }
    }

    /// Rejects a write whose value is too large.
    mutating func refuseOversize(
        _ operation: ClusterOperation, _ connection: ClusterConnection, _ loop: ClusterLoop
    ) throws(Finding) {
        let (sent, hash) = (operation.sent, hashes[operation.key])
        let snapshot = snapshot(operation.key, connection, loop)
        let slot = connection.nextReply(loop)
        world.coverage.add(.oversizeValues)
        let execution = keys[operation.key].withUnsafeBytes {
            loop.router.refuseOversize(
                sent.command, key: $0, hash, of: &connection.routing, behind: &loop.reply)
        }
        if execution?.hasRun == true {
            try judge(operation, since: snapshot, loop.reply.bytes.count, connection, loop)
        } else if let execution {
            note(execution, of: operation, .client(connection), nil, loop)
        } else if connection.nextReply(loop) > slot {
            connection.note([operation], loop)
        }
        sent.head?.appendError(.tooLarge, to: &loop.reply.bytes)
        if let error = sent.error, sent.command.reportsErrors {
            loop.reply.bytes.append(error)
            loop.reply.bytes.append("\r\n")
        }
    }

    /// Returns the values under a key, or nil if the loop may not serve the key.
    private func snapshot(
        _ key: Int, _ connection: ClusterConnection, _ loop: ClusterLoop
    ) -> ClusterExecution.Snapshot? {
        guard case .serve(let notBefore)? = verdict(loop, key) else { return nil }
        let bound = keys[key].withUnsafeBytes {
            loop.router.addressBound(of: connection.routing, $0)
        }
        let moment = Moment(
            loop.clocks, notBefore: loop.host.memory.bound(notBefore),
            writtenSince: max(bound, addressBound(of: key, loop)))
        return ClusterExecution.Snapshot(
            keys[key], in: &loop.shard(of: hashes[key]).shard, at: moment)
    }

    /// Checks a command that has just run, whose reply begins at `start`.
    private mutating func judge(
        _ operation: ClusterOperation, since snapshot: ClusterExecution.Snapshot?, _ start: Int,
        _ connection: ClusterConnection, _ loop: ClusterLoop
    ) throws(Finding) {
        guard let snapshot else {
            throw Finding(
                "a key is changed by the node that serves it",
                "m\(loop.address.machine) executes \(operation.brief)")
        }
        // The router returns no outcome here, and only that of a `set` is certain.
        let execution = ClusterExecution(
            operation.kind == .set ? .stored : nil, since: snapshot,
            in: &loop.shard(of: hashes[operation.key]).shard,
            reply: Array(loop.reply.bytes.unsafeBytes.dropFirst(start)))
        try judge(execution, of: operation, from: .client(connection), nil, loop)
    }
}
