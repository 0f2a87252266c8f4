// Commands on keys that other nodes own: sent there, with a place among their connection's replies.
internal import DataPlane
internal import MemcacheProtocol
internal import NodeTransport
internal import Primitives
internal import Routing

extension PeerTraffic {
    /// Sends a command to the owner of its key; its reply takes its place among the connection's.
    mutating func forward(
        _ command: PeerCommand, _ text: UnsafeRawBufferPointer, to position: Int,
        for connection: ConnectionPointer, _ clients: inout LoopClients
    ) {
        guard let peers else { return }
        let number = clients.replyQueue(of: connection)
        clients.takeReplies(for: connection)
        clients.moveComposed(to: number)
        if let link = peers.links[position] {
            clients.router.forward(
                command, text, of: number, over: link.slot, output: &link.output, sent: link.sent,
                effects: &effects)
        } else {
            // This node may not serve the key yet: it asks itself a little later.
            clients.router.postpone(command, text, of: number, effects: &effects)
        }
        if !effects.isEmpty { carryOut(&clients) }
    }

    /// Lets the line of a read without a condition go with the one before it, where both are of one
    /// connection and go the same way.
    mutating func joins(
        _ text: UnsafeRawBufferPointer, to node: Int, isToHolder: Bool, _ hash: KeyHash,
        _ connection: ConnectionPointer, _ clients: inout LoopClients
    ) -> Bool {
        // What is composed already would come between them.
        guard clients.reply.count == 0, let number = connection.pointee.routed,
            let link = peers?.links[node],
            clients.router.join(
                text, hash, of: number, over: link.slot, isToHolder: isToHolder,
                output: &link.output, sent: link.sent, effects: &effects)
        else { return false }
        if !effects.isEmpty { carryOut(&clients) }
        return true
    }

    // MARK: The only key of a line

    /// Asks for the only key of its line, which is what most lines have.
    mutating func forwardKey(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ key: ForwardedKey,
        _ connection: ConnectionPointer, _ clients: inout LoopClients
    ) {
        if entry.pointee.verb == .get, let line = key.key.line {
            return forward(line, entry, key, connection, &clients)
        }
        guard let peers else { return }
        peers.loneKey.add(
            key.key.bytes, entry.pointee.hash, entry.pointee.verb, exptime: key.exptime)
        peers.loneKey.end()
        forward(peers.loneKey.bytes, entry, key, connection, &clients)
        peers.loneKey.removeAll()
    }

    @inline(__always)
    private mutating func forward(
        _ line: UnsafeRawBufferPointer, _ entry: UnsafeMutablePointer<BatchEntry>,
        _ key: ForwardedKey, _ connection: ConnectionPointer, _ clients: inout LoopClients
    ) {
        let (verb, hash) = (entry.pointee.verb, entry.pointee.hash)
        let changes = verb == .gat || verb == .gats
        if !changes
            && joins(
                line, to: Int(key.node), isToHolder: key.isToHolder, hash, connection, &clients)
        {
            return
        }
        var command = PeerCommand(changes ? .gat : .get, hash, changes ? .error : .end)
        command.isToHolder = key.isToHolder
        forward(command, line, to: Int(key.node), for: connection, &clients)
    }

    // MARK: Several keys of a line

    /// Adds a key to what its owner is asked at the end of the line.
    mutating func gather(
        _ entry: UnsafeMutablePointer<BatchEntry>, _ key: ForwardedKey,
        _ connection: ConnectionPointer, _ clients: inout LoopClients
    ) {
        let owner = Int(key.node)
        let number = clients.replyQueue(of: connection)
        if clients.router.isGathering && clients.router.mustSendLine(before: owner, of: number) {
            sendGathered(&clients)
        }
        clients.router.gather(
            key.key.bytes, entry.pointee.hash, entry.pointee.verb, exptime: key.exptime,
            for: owner, of: number, at: clients.reply.count)
    }

    /// Asks the owners of the keys gathered so far; their hits are put in the order of the keys.
    ///
    /// Whatever needs a place of its own among the client's replies calls it first, so that all
    /// keeps the order of the keys.
    mutating func sendGathered(_ clients: inout LoopClients) {
        guard let peers, let number = clients.router.gatheringConnection,
            let connection = clients.connection(number)
        else { return clients.router.finishLine() }
        let ownHits = clients.router.endLine(at: clients.reply.count).map {
            clients.takeHits(from: $0, connection)
        }
        clients.moveComposed(to: number)
        if let ownHits { clients.router.mergeLine(with: ownHits) }
        var next = clients.router.nextOwner(from: 0)
        while let position = next {
            if let link = peers.links[position] {
                clients.router.forwardLine(
                    to: position, over: link.slot, output: &link.output, sent: link.sent,
                    effects: &effects)
            } else {
                clients.router.postponeLine(of: position, effects: &effects)
            }
            next = clients.router.nextOwner(from: position + 1)
        }
        // An owner that can't be asked has failed at once, and has not taken the others' keys
        // along.
        clients.router.finishLine()
        if !effects.isEmpty { carryOut(&clients) }
    }

    // MARK: Back-pressure

    /// Lets a client wait whose next command is for a node that has much to answer already.
    mutating func block(
        _ connection: ConnectionPointer, on member: Int, _ clients: inout LoopClients
    ) {
        guard let link = peers?.links[member] else { return }
        clients.router.block(clients.replyQueue(of: connection), on: link.slot)
        connection.pointee.isPaused = true
    }

    /// Returns true if a request has to wait until this node has its sender's table.
    mutating func mustWaitForTable(
        _ frame: PeerFrame, _ connection: ConnectionPointer, _ clients: inout LoopClients
    ) -> Bool {
        guard frame.epoch > clients.router.epoch || connection.pointee.routed != nil else {
            return false
        }
        let mustWait = clients.router.mustWaitForTable(
            frame.epoch, clients.replyQueue(of: connection), effects: &effects)
        if !effects.isEmpty { carryOut(&clients) }
        return mustWait
    }
}

extension LoopClients {
    /// Takes this node's hits back that were composed among the keys of other nodes.
    fileprivate mutating func takeHits(
        from start: Int, _ connection: ConnectionPointer
    ) -> [UInt8] {
        guard reply.count > start else { return [] }
        if reply.splices.isEmpty {
            let hits = Array(reply.bytes.unsafeBytes[start...])
            reply.bytes.truncate(to: start)
            return hits
        }
        // Pins are for what is sent at once.
        let composed = reply.flat
        dropReplies()
        replyOwner = connection
        composed.withUnsafeBytes {
            reply.bytes.append(unsafe: UnsafeRawBufferPointer(rebasing: $0[..<start]))
        }
        return Array(composed[start...])
    }
}
