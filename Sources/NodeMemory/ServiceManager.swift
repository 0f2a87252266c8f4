// Telling a service manager how the node is: sd_notify(3), which is one datagram.
internal import CLinux
internal import Glibc
internal import NodeTransport
internal import Primitives

/// The service manager that started the node, if it wants to be told.
package struct ServiceManager {
    private var address = sockaddr_un()
    private var addressBytes: socklen_t
    private let descriptor: Int32
    /// The time that the manager waits for a sign of life before it ends the process; 0: for ever.
    private let patienceNanoseconds: Int64

    /// Finds the manager that `NOTIFY_SOCKET` names; nil without one.
    package init?() {
        guard let name = getenv("NOTIFY_SOCKET") else { return nil }
        var path = Array(String(cString: name).utf8)
        // `sockaddr_un` holds 108 bytes; a path and an abstract name begin differently.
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
        patienceNanoseconds = isMeant ? min(max(wanted, 0), Int64.max / 1000) * 1000 : 0
    }

    /// Sends one state; a manager that is gone is no reason to stop.
    package func tell(_ state: String) {
        var address = address
        let bytes = Array(state.utf8)
        _ = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                sendto(descriptor, bytes, bytes.count, 0, $0, addressBytes)
            }
        }
    }

    /// Sends one state, and a descriptor that belongs to it.
    package func tell(_ state: String, with file: Int32) {
        let bytes = Array(state.utf8)
        _ = withUnsafePointer(to: address) {
            kiln_send_descriptor(descriptor, bytes, UInt(bytes.count), file, $0, addressBytes)
        }
    }

    /// Says that the settings are being read again; ``tell(_:)`` with `READY=1` ends it.
    package func tellReloading() {
        var now = timespec()
        clock_gettime(CLOCK_MONOTONIC, &now)
        tell("RELOADING=1\nMONOTONIC_USEC=\(now.tv_sec * 1_000_000 + now.tv_nsec / 1000)")
    }

    /// Asks the manager to wait at least `seconds` from now before it kills a stopping process.
    package func extendTimeout(seconds: Int) {
        tell("EXTEND_TIMEOUT_USEC=\(seconds * 1_000_000)")
    }

    /// Gives a sign of life, unless a loop hangs: then the manager may end the process.
    ///
    /// - Parameters:
    ///   - turns: When each loop began its last turn; 0 for one that has not begun.
    ///   - now: The time.
    package func tellAlive(_ turns: [Int64], at now: Int64) {
        guard patienceNanoseconds > 0 else { return }
        let isAlive = turns.allSatisfy { $0 == 0 || now - $0 < patienceNanoseconds / 2 }
        if isAlive { tell("WATCHDOG=1") }
    }
}
