// Keeps a connection waiting for the `noreply` flushes that its client has sent in a row.
//
// A flush that began only after the previous one had ended would remove what other connections
// wrote in the meantime. The connection therefore reads ahead, and starts each flush on arrival.
internal import NodeControl
internal import NodeTransport
internal import Primitives

/// A stream without output, which ends when all of its flushes have completed.
final class FlushStream: ReplyStream {
    /// The number of flushes, in this stream or in flight on the node, at which reading ahead ends.
    ///
    /// Further flushes wait until the stream has ended. Without the limit for the node, a few
    /// connections could use up the control plane's requests, and flushes would be refused.
    private static let limit = 16

    /// True while the connection's next command may be a flush that joins this stream.
    var readsAhead = true
    /// The flushes that wait for the connection's earlier commands.
    private var unposted: [ControlRequest] = []
    private var unanswered: [ControlRequest] = []
    private var count = 0
    private var hasFailed = false

    var isQuiet: Bool { true }

    /// Adds a flush, which ``post(_:)`` sends to the control thread.
    func add(_ request: ControlRequest, in cluster: ClusterShared) {
        unposted.append(request)
        count += 1
        let (asked, done) = cluster.flushes.progress
        if count == Self.limit || asked - done >= Self.limit { readsAhead = false }
    }

    /// Sends the waiting flushes to the control thread.
    func post(_ shared: NodeShared) {
        for request in exchange(&unposted, with: []) {
            if shared.cluster?.post(.request(request)) == true {
                unanswered.append(request)
            } else {
                request.question.giveUp(in: shared.cluster)
                hasFailed = true
            }
        }
    }

    func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        post(shared)
        while let answer = unanswered.first?.take() {
            unanswered.removeFirst()
            if !answer.isSuccess { hasFailed = true }
        }
        // Closing the connection is the only way to report a failed `noreply` command.
        return hasFailed ? .failed : unanswered.isEmpty ? .ended : .waiting
    }

    /// Sends the waiting flushes even though the client has disconnected.
    func abandon(_ shared: NodeShared) { post(shared) }

    func cancel(_ shared: NodeShared) {
        for request in exchange(&unposted, with: []) { request.question.giveUp(in: shared.cluster) }
    }
}

extension ConnectionState {
    /// The flushes that the connection waits for, if another flush may still join them.
    var openFlushes: FlushStream? {
        guard let flushes = stream?.pointee as? FlushStream, flushes.readsAhead else { return nil }
        return flushes
    }
}
