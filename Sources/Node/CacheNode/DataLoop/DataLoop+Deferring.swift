// Commands that must wait, either for their key's copies to be invalidated or for another client to
// fill the key.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeTransport
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// Lets the router reserve the reply slot of a command that waits, or refuse the command.
    @inline(never)
    mutating func finish(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ execution: Execution,
        _ connection: ConnectionPointer
    ) {
        guard
            router.finish(
                execution, keyedCommand(of: entry), of: &connection.pointee.routing,
                behind: &clients.reply)
        else { return clients.closeCutConnections(&router) }
        if entry.pointee.isPart || execution == .skipped {
            guard entry.pointee.endsRetrieval else { return }
            endRetrieval()
        }
        noteExecuted(entry.pointee.verb)
    }

    /// Returns the router's description of an entry's command.
    private func keyedCommand(of entry: UnsafeMutablePointer<BatchEntry>) -> KeyedCommand {
        let verb = entry.pointee.verb
        let form: KeyedCommand.Form =
            switch entry.pointee.step {
            case .key(let key): .retrieval(verb, exptime: key.exptime, isPart: !key.isOnly)
            case .metaKey(let step), .command(let step):
                .text(received(entry, step.command, step.lineStart))
            case .binary(let step):
                .binary(
                    received(entry, step.command, step.lineStart), batch.heads + Int(step.command))
            default: preconditionFailure("\(entry.pointee.step) cannot wait")
            }
        return KeyedCommand(form, key: entry.pointee.key, hash: entry.pointee.hash)
    }

    /// Returns the batch's command number `slot`, which begins at `start` in the entry's window.
    @inline(__always)
    func received(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ slot: UInt8, _ start: UInt32
    ) -> ReceivedCommand {
        ReceivedCommand(
            batch.commands + Int(slot), in: windows[Int(entry.pointee.window)].bytes, at: Int(start)
        )
    }

    // MARK: Waiting for fills

    /// Makes a classic or binary get that missed wait for another client to store the key.
    ///
    /// This applies only to keys that match a ``FillRule``. A client that has already sent more
    /// input does not wait, because that input might store the key.
    ///
    /// - Returns: False if the miss should be reported now.
    @inline(never)
    mutating func waitAfterMiss(_ entry: UnsafeMutablePointer<BatchEntry>) -> Bool {
        let connection = windows[Int(entry.pointee.window)].connection
        guard !connection.pointee.isPeer, isLast(entry),
            let rule = settings.fillRules.rule(for: entry.pointee.key)
        else { return false }
        return router.awaitFill(
            keyedCommand(of: entry), milliseconds: rule.waitMilliseconds,
            of: router.queue(of: connection), behind: &clients.reply)
    }

    /// Returns true if the connection has sent nothing after this entry.
    func isLast(_ entry: UnsafeMutablePointer<BatchEntry>) -> Bool {
        let window = entry.pointee.window
        guard windows[Int(window)].parsed == windows[Int(window)].count else { return false }
        var next = entry + 1
        while next < batch.entries + batch.count {
            if next.pointee.window == window { return false }
            next += 1
        }
        return true
    }
}

extension BatchEntry {
    /// True if the entry is one key of a multi-key retrieval.
    var isPart: Bool { if case .key(let key) = step { !key.isOnly } else { false } }
}
