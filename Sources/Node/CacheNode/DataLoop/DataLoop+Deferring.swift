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
        if case .awaitsFill = execution {
            connection.pointee.routing.noteOutstanding(part(of: entry))
        }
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

    /// Returns the part that an entry has in its client's request.
    @inline(never)
    func part(of entry: UnsafeMutablePointer<BatchEntry>) -> RequestPart {
        let isRead = entry.pointee.verb == .get || entry.pointee.verb == .gets
        switch entry.pointee.step {
        case .key(let key) where isRead: return key.isLast ? .last : .inner
        case .clusterKey(let isLast): return isLast ? .last : .inner
        case .metaKey(let step), .command(let step): return part(ofText: step.command)
        case .binary(let step): return part(ofBinary: step.command)
        case .elsewhere(let step): return part(of: step, isRead: isRead)
        case .end: return .last
        case .node where entry.pointee.verb == .metaNoop: return .last
        case .binaryAnswer(let slot) where batch.heads[Int(slot)].opcode == .noop: return .last
        default: return .other
        }
    }

    /// Returns the part of a routed command or key; `isRead` is true for `get` and `gets`.
    @inline(__always)
    func part(of step: RoutedCommand, isRead: Bool) -> RequestPart {
        switch step.form {
        case .innerKey: isRead ? .inner : .other
        case .lastKey, .onlyKey: isRead ? .last : .other
        case .text: part(ofText: step.command)
        case .binary: part(ofBinary: step.command)
        }
    }

    private func part(ofText slot: UInt8) -> RequestPart {
        RequestPart(batch.commands[Int(slot)], isQuiet: batch.commands[Int(slot)].noreply)
    }

    private func part(ofBinary slot: UInt8) -> RequestPart {
        RequestPart(batch.commands[Int(slot)], isQuiet: batch.heads[Int(slot)].isQuiet)
    }
}

extension BatchEntry {
    /// True if the entry is one key of a multi-key retrieval.
    var isPart: Bool { if case .key(let key) = step { !key.isOnly } else { false } }
}
