// Connects the flash device's threads to the event loops.
internal import NodeMemory
internal import NodeTransport
internal import Routing
internal import Storage

extension FlashThreads {
    /// Starts the threads, which post their results to the loops that have asked for them.
    func start(delivering inboxes: [LoopInbox]) throws(NodeError) {
        try start { results in
            for (loop, own) in Dictionary(grouping: results, by: { $0.read.loop % inboxes.count }) {
                inboxes[loop].post(.router(.values(own)))
            }
        } deliverMoves: { moves in
            guard let loop = moves.first.map({ $0.read.loop % inboxes.count }) else {
                for inbox in inboxes { inbox.post(.maintain) }
                return
            }
            inboxes[loop].post(.router(.moves(moves)))
            inboxes[loop].post(.maintain)
        }
    }
}
