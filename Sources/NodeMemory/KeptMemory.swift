// Memory that the service manager keeps while the node is away: systemd's "file descriptor store",
// see sd_pid_notify_with_fds(3) and sd_listen_fds(3).
internal import CLinux
internal import Glibc
internal import Logging

extension ServiceManager {
    /// The word that stands for the manager where a path could stand.
    package static let name = "systemd"
    /// The name by which the manager knows the memory.
    private static let memoryName = "kiln-memory"
    /// The first descriptor that a manager hands over.
    private static let firstDescriptor: Int32 = 3

    /// Returns a file in memory that the manager keeps: that of a former process, or a new one; -1
    /// where there is none, with the reason in `errno`.
    func keptMemory() -> Int32 {
        let kept = Self.takeDescriptors()
        // There is never more than one, unless somebody else put it there.
        for descriptor in kept.dropFirst() { close(descriptor) }
        if let first = kept.first { return first }
        let descriptor = kiln_memory_file(Self.memoryName)
        if descriptor >= 0 {
            tell("FDSTORE=1\nFDNAME=\(Self.memoryName)", with: descriptor)
        }
        return descriptor
    }

    /// Has the manager forget the memory of a former process.
    func forgetMemory(_ logger: Logger) {
        let kept = Self.takeDescriptors()
        guard !kept.isEmpty else { return }
        logger.notice("the items that systemd kept are discarded: memory-file is no longer systemd")
        for descriptor in kept {
            // The manager may have another descriptor of it for some moments.
            _ = ftruncate(descriptor, 0)
            close(descriptor)
        }
        tell("FDSTOREREMOVE=1\nFDNAME=\(Self.memoryName)")
    }

    /// Finds the descriptors of that name that the process was started with.
    private static func takeDescriptors() -> [Int32] {
        guard let receiver = number("LISTEN_PID"), receiver == getpid(),
            let count = number("LISTEN_FDS"), count > 0, let names = getenv("LISTEN_FDNAMES")
        else { return [] }
        let known = String(cString: names).split(separator: ":", omittingEmptySubsequences: false)
        var found: [Int32] = []
        for (index, name) in known.prefix(Int(count)).enumerated() where name == memoryName {
            let descriptor = firstDescriptor + Int32(index)
            guard fcntl(descriptor, F_SETFD, FD_CLOEXEC) == 0 else { continue }
            found.append(descriptor)
        }
        return found
    }

    private static func number(_ variable: String) -> Int32? {
        getenv(variable).flatMap { Int32(String(cString: $0)) }
    }
}
