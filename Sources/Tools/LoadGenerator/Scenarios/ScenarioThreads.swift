// Runs scenarios that verify the values they read. Each client gets its own thread, which keeps the
// checking code simple.
import Synchronization
import ToolClient

/// Runs one closure per client, each in its own thread, until time runs out or a signal arrives.
enum ScenarioThreads {
    /// The maximum number of clients, limited because each one needs its own thread.
    static let clientLimit = 1_000

    /// The stop flag, which all clients check between operations.
    final class Control: Sendable {
        /// True if the clients have to stop.
        let stops = Atomic<Bool>(false)
    }

    private final class Ended<Part: Sendable>: Sendable {
        let parts = Mutex<[Part]>([])
    }

    /// Runs `clients` clients for `seconds`, or until a signal arrives.
    ///
    /// `onProgress` is called about once a second, with the elapsed time in `phase`. Returns the
    /// clients' results, and the time that they took.
    static func run<Part: Sendable>(
        clients: Int, seconds: Double, phase: String, onProgress: (ProgressSnapshot) -> Void,
        _ body: @escaping @Sendable (_ client: Int, _ control: Control) -> Part
    ) throws(LoadError) -> (parts: [Part], seconds: Double) {
        guard (1...clientLimit).contains(clients) else {
            throw .contradiction("--clients must be between 1 and \(clientLimit) in this scenario")
        }
        let signals = StopSignals()
        let (control, ended) = (Control(), Ended<Part>())
        var threads: [WorkerThread] = []
        let start = monotonicNanoseconds()
        for client in 0..<clients {
            do throws(LoadError) {
                threads.append(
                    try WorkerThread.start("kiln-client") {
                        let part = body(client, control)
                        ended.parts.withLock { $0.append(part) }
                    })
            } catch {
                control.stops.store(true, ordering: .relaxed)
                for thread in threads { thread.join() }
                throw error
            }
        }
        var nextLook = 1.0
        while ended.parts.withLock({ $0.count }) < clients {
            let elapsed = Double(monotonicNanoseconds() - start) / 1e9
            if elapsed >= seconds { control.stops.store(true, ordering: .relaxed) }
            if elapsed >= nextLook {
                onProgress(
                    ProgressSnapshot(phase: phase, elapsedSeconds: elapsed, plannedSeconds: seconds)
                )
                nextLook = elapsed.rounded(.down) + 1
            }
            if signals.wait(nanoseconds: 20_000_000) {
                control.stops.store(true, ordering: .relaxed)
            }
        }
        for thread in threads { thread.join() }
        return (ended.parts.withLock { $0 }, Double(monotonicNanoseconds() - start) / 1e9)
    }
}
