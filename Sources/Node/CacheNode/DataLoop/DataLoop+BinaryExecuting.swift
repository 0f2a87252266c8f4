// Executes binary requests on keys that this node serves.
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
}
