import CLinux
import Glibc

/// Intercepts SIGINT and SIGTERM during its lifetime, so that an interrupted run can still print
/// its results.
public struct StopSignals: ~Copyable {
    private var signals = sigset_t()
    private var before = sigset_t()

    /// Blocks the signals in this thread and in threads that are started later.
    public init() {
        sigemptyset(&signals)
        sigaddset(&signals, SIGINT)
        sigaddset(&signals, SIGTERM)
        pthread_sigmask(SIG_BLOCK, &signals, &before)
    }

    deinit {
        var before = before
        pthread_sigmask(SIG_SETMASK, &before, nil)
    }

    /// Waits for at most `nanoseconds`; returns true if one of the signals arrived.
    public func wait(nanoseconds: Int64) -> Bool {
        var signals = signals
        var time = timespec(
            tv_sec: Int(nanoseconds / 1_000_000_000), tv_nsec: Int(nanoseconds % 1_000_000_000))
        return sigtimedwait(&signals, nil, &time) > 0
    }
}
