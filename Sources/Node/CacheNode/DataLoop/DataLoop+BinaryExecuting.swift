// Executes binary requests on keys locally or forwards them to the key's owner.
internal import DataPlane
internal import HotKeys
internal import MemcacheProtocol
internal import Placement
internal import Primitives
internal import Routing
internal import Storage

extension DataLoop {
    /// Executes a binary request for a key that this node owns.
    @inline(__always)
    mutating func executeBinary(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ local: LocalCommand,
        _ connection: ConnectionPointer
    ) {
        let (head, start) = (batch.heads + Int(local.command), clients.reply.bytes.count)
        let form = KeyedCommand.Form.binary(received(entry, local.command, local.lineStart), head)
        let execution = execute(entry, local, as: form, connection)
        guard hasFillRules, case .done(let result) = execution, result.outcome == .miss,
            entry.pointee.verb == .gets,
            shared.configuration.fillRules.apply(to: head.pointee, local.key.bytes)
        else { return }
        // Report the miss only if no other client is filling the key.
        let miss = Array(clients.reply.bytes.unsafeBytes[start...])
        clients.reply.bytes.truncate(to: start)
        if !waitAfterMiss(entry) { clients.reply.bytes.append(miss.span.bytes) }
    }

    /// Handles a request for a key that another node owns or that no node may serve now.
    @inline(never)
    mutating func executeElsewhere(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ request: BinaryForward,
        _ connection: ConnectionPointer
    ) {
        let command = keyedCommand(of: entry)
        let member = request.node == BinaryForward.noNode ? nil : Int(request.node)
        noteExecuted(entry.pointee.verb)
        let isRead = member != nil && entry.pointee.verb == .gets
        if isRead && answerFromCopy(entry, command, connection) {
            return counters.add(.clientKeys, 1)
        }
        if sharesMemory, isRead, let member,
            answerFromRegion(entry, command, to: member, isToHolder: request.isToHolder, connection)
        {
            return
        }
        if member != nil { countForward(of: entry) }
        if isRead {
            let head = batch.heads[Int(request.command)]
            if hasFillRules && shared.configuration.fillRules.apply(to: head, command.key)
                && waitAfterMiss(entry)
            {
                return
            }
        }
        router.forward(
            binary: command, to: member, isToHolder: request.isToHolder,
            of: &connection.pointee.routing, behind: &clients.reply)
    }
}
