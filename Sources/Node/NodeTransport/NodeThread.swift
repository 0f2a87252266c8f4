internal import CLinux
internal import Glibc

/// Starts threads with names that are visible in `top -H`.
package enum NodeThread {
    /// A `pthread_t`, for declarations that other modules see.
    ///
    /// Both Glibc and CLinux declare that name, and the kind of build decides which of them the
    /// compiler wants imported.
    package typealias Handle = UInt

    /// The maximum number of event loops on a node.
    ///
    /// memcached warns above 64 threads. A cache that needs more is better run as several nodes.
    package static let loopLimit = 64

    private final class Job {
        let name: String
        let servesClients: Bool
        let body: () -> Void

        init(_ name: String, _ servesClients: Bool, _ body: @escaping () -> Void) {
            self.name = name
            self.servesClients = servesClients
            self.body = body
        }
    }

    /// Starts a thread; `name` can have at most 15 bytes.
    ///
    /// A thread that does not serve clients yields the CPU to threads that do.
    package static func start(
        _ name: String, servesClients: Bool = false, _ body: sending @escaping () -> Void
    ) throws(NodeError) -> Handle {
        var thread = pthread_t()
        let job = Unmanaged.passRetained(Job(name, servesClients, body))
        let failure = pthread_create(
            &thread, nil,
            { argument in
                guard let argument else { return nil }
                let job = Unmanaged<Job>.fromOpaque(argument).takeRetainedValue()
                kiln_name_thread(job.name)
                if !job.servesClients { kiln_give_way() }
                job.body()
                return nil
            }, job.toOpaque())
        guard failure == 0 else {
            job.release()
            throw .system(call: "pthread_create", code: failure)
        }
        return thread
    }
}
