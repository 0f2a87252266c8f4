// Forwards commands on backed-up keys, which get no invented answers:
//
// 1. A command that no node has executed waits for an owner, and gets an error if none comes.
// 2. A read goes to the backup node while the owner is lost, silent or without a lease.
// 3. A request that got no reply is repeated; `Forwarder+Repeats` has the rules for writes.
// 4. A deletion owes a delete, as for any key. If it was sent, that delete is its repetition.
import MemcacheProtocol
import Placement
import Primitives

extension Forwarder {
    /// Returns true if another node can answer a read in place of the owner at which it has failed.
    func hasBackupNode(_ read: ParkedCommand) -> Bool {
        guard let failed = read.failedLink.flatMap({ links[$0] }),
            let place = backup(ofKeyIn: read.text)
        else { return false }
        return table?.topology.members[place.owner].id == failed.pointee.member.id
    }

    /// Returns the owner of a single-key request's key, and the member that answers in its place.
    func backup(ofKeyIn text: [UInt8]) -> (owner: Int, node: Int)? {
        guard let table, let key = parser.key(of: text),
            let place = table.backup(of: key.span.bytes, KeyHash(of: key.span.bytes)),
            let owner = place.sender,
            let node = place.reader.flatMap({ table.topology.memberIndex(of: $0.node) })
        else { return nil }
        return (owner, node)
    }

    /// Repeats a read that has missed at the backup node, or returns false if that miss counts.
    ///
    /// The backup node may have evicted the item or, in a table without roles, not have it yet.
    /// So an owner that is responding gets 400 ms to serve.
    @inline(never)
    mutating func repeatMiss(
        _ read: PendingRequest, _ payload: UnsafeRawBufferPointer,
        _ link: UnsafeMutablePointer<Link>, _ responder: inout Responder
    ) -> Bool {
        guard payload.isEmpty || payload.starts(with: "EN".utf8),
            now < read.beganAt + Timing.backupMissWait, !responder.isWritten(after: read),
            let key = parser.key(of: link.pointee.lines[read.line]),
            let owner = findLink(toOwnerOf: key.span.bytes, &responder.effects),
            links[owner]?.pointee.takesRequests == true
        else { return false }
        recover(read, link.pointee.lines.take(read.line).line, from: .moving, &responder)
        return true
    }
}
