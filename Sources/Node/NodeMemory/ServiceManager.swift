// Reports the node's state to a service manager with sd_notify(3) datagrams.
internal import CLinux
internal import Glibc
internal import NodeTransport
internal import Primitives

/// The service manager that started the node and expects notifications.
package struct ServiceManager {
    private var address = sockaddr_un()
    private var addressBytes: socklen_t
    private let descriptor: Int32
    /// The watchdog timeout after which the manager kills the process; 0 if there is none.
    private let watchdogNanoseconds: Int64

    /// Finds the manager that `NOTIFY_SOCKET` names, or returns nil if there is none.
    package init?() {
        guard let name = getenv("NOTIFY_SOCKET") else { return nil }
        var path = Array(String(cString: name).utf8)
        // `sockaddr_un` holds 108 bytes. A path starts with "/" and an abstract name with "@".
        guard (2..<108).contains(path.count), path[0] == 0x2F || path[0] == 0x40 else { return nil }
        if path[0] == 0x40 { path[0] = 0 }
        descriptor = socket(
            AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_NONBLOCK.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return nil }
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        addressBytes = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
        let wanted = getenv("WATCHDOG_USEC").flatMap { Int64(String(cString: $0)) } ?? 0
        let receiver = getenv("WATCHDOG_PID").flatMap { Int32(String(cString: $0)) }
        let isMeant = receiver == nil || receiver == getpid()
        watchdogNanoseconds = isMeant ? min(max(wanted, 0), Int64.max / 1000) * 1000 : 0
    }

    /// Returns true if a signal begins a restart by the manager, which will start an heir.
    ///
    /// The unit's signal is SIGINT, because operators stop memcached with SIGUSR1. A signal from
    /// any other process means a stop.
    package func asksForRestart(by signal: Int32, from sender: Int32) -> Bool {
        signal == SIGINT && getenv("_KILN_SIGINT_RESTARTS") != nil
            && [1, getppid()].contains(sender)
    }

    /// Sends a notification, ignoring errors because the node can run without its manager.
    package func notify(_ state: String) {
        var address = address
        let bytes = Array(state.utf8)
        _ = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                sendto(descriptor, bytes, bytes.count, 0, $0, addressBytes)
            }
        }
    }

    /// Sends a notification together with a file descriptor; on failure, `errno` is set.
    @discardableResult
    package func notify(_ state: String, with file: Int32) -> Bool {
        let bytes = Array(state.utf8)
        return withUnsafePointer(to: address) {
            kiln_send_descriptor(descriptor, bytes, UInt(bytes.count), file, $0, addressBytes) >= 0
        }
    }

    /// Reports that the settings are being reloaded; `READY=1` reports the end of the reload.
    package func notifyReloading() {
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC, &now)
        notify("RELOADING=1\nMONOTONIC_USEC=\(now.tv_sec * 1_000_000 + now.tv_nsec / 1000)")
    }

    /// Asks the manager to wait at least `seconds` from now before it kills a stopping process.
    package func extendTimeout(seconds: Int) {
        notify("EXTEND_TIMEOUT_USEC=\(seconds * 1_000_000)")
    }

    /// Pings the watchdog unless an event loop is stuck, so that the manager kills a hung process.
    ///
    /// - Parameters:
    ///   - turns: The start of each loop's last iteration; 0 for a loop that has not started.
    ///   - now: The current time.
    package func pingWatchdog(_ turns: [Int64], at now: Int64) {
        guard watchdogNanoseconds > 0 else { return }
        let isAlive = turns.allSatisfy { $0 == 0 || now - $0 < watchdogNanoseconds / 2 }
        if isAlive { notify("WATCHDOG=1") }
    }
}
