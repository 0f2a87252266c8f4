// Runs the learner on its own thread, because the control thread's leases and heartbeats cannot
// wait for a search.
internal import ClientLearning
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// The thread of the leader's ``ClientObserver``, which ends when the node stops leading.
final class HashFinderThread: Sendable {
    /// The input of one step.
    struct Job: Sendable {
        var samples: [(member: NodeID, sample: ClientSample)]
        var cluster: ClusterView
        var time: Instant
    }

    /// The jobs, of which the control thread posts one at a time; nil ends the thread.
    private let mailbox: Mailbox<Job?>
    private let outcome = Mutex<ClientObserver.Outcome?>(nil)

    /// Starts the thread.
    init(_ times: FollowTimes) throws(NodeError) {
        mailbox = try Mailbox(isPolled: false)
        pthread_detach(try NodeThread.start("kiln-learner") { self.run(times) })
    }

    /// Starts a step; the outcome of the previous one must have been taken.
    func start(_ job: Job) { mailbox.post(job) { _ in true } }

    /// Returns the outcome of the step, once it has finished.
    func takeOutcome() -> ClientObserver.Outcome? { outcome.withLock { $0.take() } }

    /// Ends the thread, which frees the sampled keys.
    func stop() { mailbox.post(nil) { _ in true } }

    private func run(_ times: FollowTimes) {
        var observer = ClientObserver(times, seed: UInt64.random(in: 0 ... .max))
        while true {
            for job in mailbox.takeAll() {
                guard let job else { return }
                let result = observer.step(job.samples, job.cluster, at: job.time)
                outcome.withLock { $0 = result }
            }
        }
    }
}
