// The simulator's version of `PeerTraffic`: carries out a router's effects and feeds it the bytes
// received on links.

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
        try takeNews(of: loop)
        while let effect = loop.router.nextEffect() {
            switch effect {
            case .pause(let number, _): pause(number, loop)
            case .resume(let number): resume(number, loop)
            case .reply(let number): try sendReplies(number, loop)
            case .finished(let request):
                if request.result == .silent { world.coverage.add(.forwardsGivenUp) }
                if request.result == .refused { world.coverage.add(.ownersUnreachable) }
            case .connect(let number): connect(number, loop)
            case .disconnect(let number): disconnect(number, loop)
            case .suspect(let number):
                if let link = loop.slots[number] { tellClosed(link, loop.address) }
            case .hangUp(let number):
                if let link = loop.slots[number] { try drop(link, loop) }
            }
        }
    }

    /// Sends the replies that are ready at the front of a connection's queue.
    private mutating func sendReplies(
        _ number: ConnectionNumber, _ loop: ClusterLoop
    ) throws(Finding) {
        var output = ByteWriter(capacity: 256)
        var progress = loop.router.replies.progress(of: number)
        while progress.hasReplies {
            progress = loop.router.replies.takeReplies(of: number, into: &output)
        }
        let bytes = Array(output.unsafeBytes)
        switch loop.ends[number] {
        case .client(let connection) where connection.isOpen:
            if connection.isWanted && (progress.mustClose || !bytes.isEmpty) {
                send(ClusterReplies(connection, bytes, closes: progress.mustClose))
            }
            if progress.mustClose { return try close(connection, loop) }
        case .peer(let peer): if !bytes.isEmpty { send(bytes, to: peer, loop.address) }
        default: return
        }
        if loop.router.mayResume(number) { resume(number, loop) }
    }

    /// Closes a connection whose `noreply` command has failed.
    mutating func cutOff(_ connection: ClusterConnection, _ loop: ClusterLoop) throws(Finding) {
        loop.compose(for: nil)
        try sendReplies(connection.number, loop)
        try close(connection, loop)
        closed(connection)
    }

    mutating func close(_ connection: ClusterConnection, _ loop: ClusterLoop) throws(Finding) {
        connection.isOpen = false
        loop.forget(connection.number)
        try judgeFills(ofClosed: connection, loop)
    }
}
