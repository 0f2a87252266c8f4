import Glibc
import LoadGenerator
import Platform
import Synchronization

/// Stops the nodes and load generators of a ``LocalCluster`` if a signal terminates this process.
///
/// Closing the terminal would otherwise leave the nodes running, because they treat SIGHUP as a
/// request to reload their settings.
enum ProcessSupervisor {
    private struct Charge {
        var processes: [pid_t] = []
        var directory = ""
    }

    private static let charge = Mutex(Charge())
    /// The time that child processes get to exit after SIGTERM, in tenths of a second.
    private static let exitTimeout = 100

    /// Handles SIGHUP, SIGINT and SIGTERM from now on, in a separate thread.
    ///
    /// Other code that waits for these signals, such as a running benchmark, takes precedence.
    static func watch(_ directory: String) throws(ConsoleError) {
        charge.withLock { $0 = Charge(directory: directory) }
        block(signals)
        // Block SIGPIPE, so that writing to a closed pipe throws an error and the cluster is shut
        // down cleanly.
        block(signalSet([SIGPIPE]))
        guard WorkerThread("kiln-supervisor", { wait() }) != nil else {
            throw .streamFailed(name: "a thread", reason: systemText(errno))
        }
    }

    /// Starts a node or a load generator, unless shutdown has begun.
    static func start(
        _ launch: () throws(ConsoleError) -> pid_t
    ) throws(ConsoleError) -> pid_t {
        try charge.withLock { charge throws(ConsoleError) in
            let process = try launch()
            charge.processes.append(process)
            return process
        }
    }

    static func remove(_ process: pid_t) {
        charge.withLock { $0.processes.removeAll { $0 == process } }
    }

    private static var signals: sigset_t {
        signalSet(
            [SIGHUP, SIGINT, SIGTERM].filter { signal in
                // Leave out signals that the process ignores, as under `nohup`.
                var action = sigaction()
                sigaction(signal, nil, &action)
                return unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self) != 1
            })
    }

    private static func wait() {
        var (signals, signal) = (signals, Int32(0))
        while sigwait(&signals, &signal) != 0 {}
        // Hold the mutex during shutdown, so that other threads cannot start new processes.
        charge.withLock { end($0, signal) }
    }

    private static func end(_ charge: Charge, _ signal: Int32) -> Never {
        let processes = charge.processes
        for process in processes { kill(process, SIGTERM) }
        for process in processes {
            var status: Int32 = 0
            var turns = exitTimeout
            // Another thread may already have reaped the process.
            while waitpid(process, &status, WNOHANG) == 0, turns > 0 {
                usleep(100_000)
                turns -= 1
            }
            if turns == 0 { kill(process, SIGKILL) }
        }
        LocalCluster.remove(charge.directory)
        _exit(128 + signal)
    }
}
