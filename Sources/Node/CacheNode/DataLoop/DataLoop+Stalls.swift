// Finds the clients that gave up while this loop stalled; `StallWatch` has the rules.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing

extension DataLoop {
    /// Marks the clients that have hung up, and returns true, if the loop has just stalled.
    @inline(__always) @discardableResult
    mutating func checkForStall(at time: Instant) -> Bool {
        guard stalls.hasStalled(at: time) else { return false }
        findClientsThatGaveUp()
        return true
    }

    @inline(never)
    private mutating func findClientsThatGaveUp() {
        acceptor.noteStall()
        let all = clients.all.filter { !$0.pointee.isPeer }
        for (connection, hasHungUp) in SocketProbe.ready(among: all) {
            connection.state.isBehindStall = !hasHungUp
            if hasHungUp { clients.noteHangUp(connection, afterStall: true, &router) }
        }
    }

    /// Looks for the hang-up of a client whose input did not all arrive during a stall or wait.
    @inline(never)
    mutating func reviewStalled(_ connection: ConnectionPointer) {
        connection.state.isBehindStall =
            stalls.isRecent(at: now.instant) || connection.state.hasWaitedForBuffer
        guard connection.state.isBehindStall, SocketProbe.hasHungUp(connection.pointee.descriptor)
        else { return }
        connection.state.isBehindStall = false
        clients.noteHangUp(connection, afterStall: true, &router)
    }

    /// Deletes the values that the batch has stored for clients that gave up while it ran.
    ///
    /// Another loop may have executed a newer write of the same key in the meantime.
    @inline(never)
    mutating func undoAbandonedValues() {
        for entry in UnsafeBufferPointer(start: batch.entries, count: batch.count) {
            let connection = windows[Int(entry.window)].connection
            guard entry.verb.hasDataBlock, connection.state.access.hasGivenUp,
                !connection.state.isClosed
            else { continue }
            switch entry.step {
            case .command(let local), .binary(let local):
                clients.assignReplyBuffer(for: connection, &router)
                let write = batch.commands[Int(local.command)]
                deleteItem(abandonedBy: write, key: local.key.bytes, connection)
            default: break
            }
        }
    }

    /// Deletes the item that an abandoned write was to replace, unless its key is backed up.
    mutating func deleteItem(
        abandonedBy write: Command, key: UnsafeRawBufferPointer, _ connection: ConnectionPointer
    ) {
        guard !router.isBackedUp(key), !router.isExpectedAsBackedUp(key) else { return }
        deleteReplacedItem(of: write.abandoned, key: key, connection)
    }

    /// Refuses the value of a text client that has given up.
    mutating func refuseAbandonedValue(_ command: Command, window: Int, slot: Int) {
        refuseLargeValue(command, window: window, slot: slot, isAbandoned: true)
        if command.reportsErrors { clients.reply.bytes.append(Command.abandonedError) }
    }

    /// Refuses a large value that has arrived from a client that has given up.
    mutating func refuse(abandoned upload: consuming ClientUpload, _ connection: ConnectionPointer)
    {
        let (command, key, head) = (upload.command, upload.key, upload.request?.head)
        router.abandonUpload(upload)
        key.withUnsafeBytes { deleteItem(abandonedBy: command, key: $0, connection) }
        if let head {
            head.appendError(.tooLarge, to: &clients.reply.bytes)
        } else if command.reportsErrors {
            clients.reply.bytes.append(Command.abandonedError)
        }
    }
}
