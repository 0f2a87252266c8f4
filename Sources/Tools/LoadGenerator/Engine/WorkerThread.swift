import CLinux
import Glibc
import Platform

/// A thread that runs one closure and can be joined.
public struct WorkerThread: Sendable {
    private let identifier: pthread_t

    private final class Job: Sendable {
        let run: @Sendable () -> Void

        init(_ run: @escaping @Sendable () -> Void) { self.run = run }
    }

    /// Starts a thread, or returns nil with the reason in `errno`.
    ///
    /// The name has at most 15 bytes.
    public init?(_ name: String, _ body: @escaping @Sendable () -> Void) {
        var thread = pthread_t()
        let job = Unmanaged.passRetained(
            Job {
                kiln_name_thread(name)
                body()
            })
        let failure = pthread_create(
            &thread, nil,
            { argument in
                argument.map { Unmanaged<Job>.fromOpaque($0).takeRetainedValue().run() }
                return nil
            }, job.toOpaque())
        guard failure == 0 else {
            job.release()
            errno = failure
            return nil
        }
        identifier = thread
    }

    /// Starts a thread, throwing an error if that fails.
    static func start(
        _ name: String, _ body: @escaping @Sendable () -> Void
    ) throws(LoadError) -> WorkerThread {
        guard let thread = WorkerThread(name, body) else {
            throw .system(call: "pthread_create", reason: systemText(errno))
        }
        return thread
    }

    /// Waits until the closure has returned.
    func join() {
        pthread_join(identifier, nil)
    }
}
