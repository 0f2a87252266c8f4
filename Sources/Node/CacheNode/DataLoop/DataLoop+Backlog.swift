// A batch runs to its end even if its client stops reading, and its 64 reads may each find a large
// value. Once a client has a backlog, the rest of its reads take the path of forwarded ones, which
// wait for room (`PostponedReads`).
internal import DataPlane
internal import MemcacheProtocol
internal import Placement
internal import Routing

extension DataLoop {
    /// Returns true if no more values may be copied into a client's unread replies.
    @inline(__always)
    func hasBacklog(_ connection: ConnectionPointer) -> Bool {
        connection.state.isBlocked
            && (connection.state.output?.pointee.bytes.count ?? 0) + queuedBytes(of: connection)
                >= ReplyOrder.backlogBytes
    }

    private func queuedBytes(of connection: ConnectionPointer) -> Int {
        connection.pointee.routed.map { router.byteCount(of: $0) } ?? 0
    }

    /// Routes a client's remaining reads of local keys to this node, if its queue has a backlog.
    ///
    /// A value that is queued behind a forwarded reply is a copy. The reads stay local if a local
    /// write follows, which would overtake them.
    @inline(never)
    mutating func postponeLocalReads(
        after entry: UnsafeMutablePointer<BatchEntry>, _ connection: ConnectionPointer
    ) {
        guard !connection.pointee.isPeer, queuedBytes(of: connection) >= ReplyOrder.backlogBytes,
            let own = router.table?.ownIndex
        else { return }
        let route = KeyRoute.member(own, isToHolder: false)
        var steps: [(place: Int, step: RoutedCommand)] = []
        for place in entry - batch.entries + 1..<batch.count
        where batch.entries[place].window == entry.pointee.window {
            let next = batch.entries[place]
            switch next.step {
            case .key(let local):
                guard next.verb == .get || next.verb == .gets else { return }
                let form: RoutedCommand.Form =
                    local.isOnly ? .onlyKey : local.isLast ? .lastKey : .innerKey
                steps.append(
                    (
                        place,
                        .init(key: local.key, form: form, command: 0, argument: 0, route: route)
                    )
                )
            case .metaKey(let local), .command(let local), .binary(let local):
                guard batch.commands[Int(local.command)].isCopyRead else { return }
                let form: RoutedCommand.Form =
                    if case .binary = next.step { .binary } else { .text }
                let step = RoutedCommand(
                    key: local.key, form: form, command: local.command, argument: local.lineStart,
                    route: route)
                steps.append((place, step))
            default: break
            }
        }
        for (place, step) in steps { batch.entries[place].step = .elsewhere(step) }
    }
}
