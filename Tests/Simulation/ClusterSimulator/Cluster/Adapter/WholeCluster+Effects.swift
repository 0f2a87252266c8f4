// The simulator's version of `PeerTraffic`: carries out a router's effects and feeds it the bytes
// received on links.

import DataPlane
import Primitives
import Routing

extension WholeCluster {
    /// Passes a member's answer frames to the router.
    mutating func take(_ answer: ClusterAnswer, _ loop: ClusterLoop) throws(Finding) {
        let (link, heardAt) = (answer.link, clock(of: loop.address.machine))
        guard answer.connection == link.connection else { return }
        link.heardAt = world.now
        let used = try? answer.bytes.withUnsafeBytes {
            try loop.router.receive($0, over: link.number, at: heardAt)
        }
        guard used == answer.bytes.count else {
            throw Finding("answers make sense", "\(answer.bytes) from m\(link.receiver)")
        }
        if loop.router.comparedClock(over: link.number) == heardAt {
            link.leaps = nodes[loop.address.machine].leaps
        }
    }

    /// Delivers a router's events and carries out its effects.
    mutating func carryOut(_ loop: ClusterLoop) throws(Finding) {
        scheduleFlashReads(of: loop)
        try takeNews(of: loop)
        while let effect = loop.router.nextEffect() {
            switch effect {
            case .pause(let number): pause(number, loop)
            case .resume(let number): resume(number, loop)
            case .reply(let number): try sendReplies(number, loop)
            case .finished(let request):
                if request.result != .answered { nodes[loop.address.machine].failedRequests += 1 }
                if request.result == .silent { world.coverage.add(.forwardsGivenUp) }
                if request.result == .refused { world.coverage.add(.ownersUnreachable) }
            case .connect(let number): connect(number, loop)
            case .disconnect(let number): disconnect(number, loop)
            case .suspect(let number):
                if let link = loop.slots[number] { tellClosed(link, loop.address) }
            case .hangUp(let number):
                if let link = loop.slots[number] { try drop(link, loop) }
            case .retry(let number):
                guard let link = loop.slots[number], link.state != .open, !link.isBlocked else {
                    continue
                }
                open(link, loop.address)
            case .tunnel(let number, let node):
                if let link = loop.slots[number] { tunnel(link, through: node, loop) }
            case .tryDirect(let number): loop.slots[number]?.triesDirect = true
            }
        }
    }

    /// Sends the replies that are ready at the front of a connection's queue.
    private mutating func sendReplies(
        _ number: ConnectionNumber, _ loop: ClusterLoop
    ) throws(Finding) {
        var output = ByteWriter(capacity: 256)
        var progress = loop.router.progress(of: number)
        if !progress.mustClose, isReadLater(number, loop) { return }
        while progress.hasReplies {
            progress = loop.router.takeReplies(of: number, into: &output)
        }
        let bytes = Array(output.unsafeBytes)
        if case .peer(let peer)? = loop.ends[number] { try judgeReach(in: bytes, to: peer, loop) }
        write(bytes, to: number, loop)
        if progress.mustClose, case .client(let connection)? = loop.ends[number] {
            world.coverage.add(.connectionsCut)
            try close(connection, loop, isCut: true)
            return closed(connection)
        }
    }

    /// Writes replies to a connection's socket.
    private mutating func write(_ bytes: [UInt8], to number: ConnectionNumber, _ loop: ClusterLoop)
    {
        guard !bytes.isEmpty else { return }
        switch loop.ends[number] {
        case .client(let connection) where connection.isOpen && connection.isWanted:
            send(ClusterReplies(connection, bytes, closes: false))
        case .peer(let peer): send(bytes, to: peer, loop.address)
        default: break
        }
    }

    /// Gives the reply buffer to another connection, or to none, after delivering its contents.
    mutating func compose(for connection: ConnectionNumber?, _ loop: ClusterLoop) {
        defer { loop.composer = connection }
        guard let number = loop.composer, number != connection, loop.reply.count > 0,
            let end = loop.ends[number]
        else { return }
        switch loop.router.release(&loop.reply, of: end.routing) {
        case .send: write(Array(loop.reply.bytes.unsafeBytes), to: number, loop)
        case .queued(let isFull): if isFull { pause(number, loop) }
        }
        loop.reply.removeAll()
    }

    /// Closes the connections that the router has cut; a loop does so before it executes anything.
    mutating func closeCutConnections(_ loop: ClusterLoop) throws(Finding) {
        for number in loop.router.cutConnections {
            let isComposing = loop.composer == number
            if isComposing { compose(for: nil, loop) }
            try sendReplies(number, loop)
            // Drop the keys that were gathered from an unfinished line.
            if isComposing && loop.router.isGathering {
                loop.router.sendGathered(behind: &loop.reply)
            }
        }
    }

    mutating func close(
        _ connection: ClusterConnection, _ loop: ClusterLoop, isCut: Bool = false
    ) throws(Finding) {
        connection.isOpen = false
        if let upload = connection.upload.take() { loop.router.abandonUpload(upload) }
        if let flush = connection.flush.take() { abandon(flush, isCut: isCut) }
        loop.forget(connection.number)
        try judgeFills(ofClosed: connection, loop)
    }
}
