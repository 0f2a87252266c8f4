// Memory that systemd's file descriptor store keeps while the node restarts; see
// sd_pid_notify_with_fds(3) and sd_listen_fds(3).
internal import CLinux
internal import Glibc
internal import Logging

extension ServiceManager {
    /// The value of `--memory-file` that selects the file descriptor store instead of a path.
    package static let name = "systemd"
    /// The name of the descriptor in the store.
    private static let memoryName = "kiln-memory"
    /// The first descriptor that systemd passes to a process (`SD_LISTEN_FDS_START`).
    private static let firstDescriptor: Int32 = 3

    /// Returns the memory file that systemd kept, or creates one and hands it to systemd.
    ///
    /// On failure, it returns -1 and sets `errno`.
    func keptMemory() -> Int32 {
        let kept = Self.takeDescriptors(named: Self.memoryName)
        // The node stores only one descriptor; any others came from another program.
        for descriptor in kept.dropFirst() { close(descriptor) }
        if let first = kept.first { return first }
        let descriptor = kiln_memory_file(Self.memoryName)
        if descriptor >= 0 {
            notify("FDSTORE=1\nFDNAME=\(Self.memoryName)", with: descriptor)
        }
        return descriptor
    }

    /// Frees the previous process's memory and removes it from systemd's file descriptor store.
    func releaseMemory(_ logger: Logger) {
        let kept = Self.takeDescriptors(named: Self.memoryName)
        guard !kept.isEmpty else { return }
        logger.notice(
            "discarding the items kept by systemd: --memory-file is no longer set to 'systemd'")
        for descriptor in kept {
            // Truncating frees the memory now, even if systemd keeps its descriptor a little
            // longer.
            _ = ftruncate(descriptor, 0)
            close(descriptor)
        }
        removeMemory()
    }

    /// Closes this process's second descriptor of a memory file that came with a handover.
    func closeKeptMemory() {
        for descriptor in Self.takeDescriptors(named: Self.memoryName) { close(descriptor) }
    }

    /// Removes the memory file from systemd's file descriptor store.
    package func removeMemory() { notify("FDSTOREREMOVE=1\nFDNAME=\(Self.memoryName)") }

    /// Returns the listening socket that a socket unit holds at `path`, if there is one.
    package static func heldSocket(at path: String) -> Int32? {
        takeDescriptors(named: "kiln-socket").first { descriptor in
            var (address, size) = (sockaddr_un(), socklen_t(MemoryLayout<sockaddr_un>.size))
            let isNamed = withUnsafeMutablePointer(to: &address) { pointer in
                pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                    getsockname(descriptor, $0, &size) == 0
                }
            }
            let name = withUnsafeBytes(of: address.sun_path) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            // Two paths may name the same file, as /run and /var/run do.
            var (held, wanted) = (stat(), stat())
            return isNamed && address.sun_family == AF_UNIX && stat(name, &held) == 0
                && stat(path, &wanted) == 0
                && (held.st_dev, held.st_ino) == (wanted.st_dev, wanted.st_ino)
                && fcntl(descriptor, F_SETFL, fcntl(descriptor, F_GETFL) | O_NONBLOCK) == 0
        }
    }

    /// Returns the inherited descriptors that have a name.
    static func takeDescriptors(named wanted: String) -> [Int32] {
        guard let receiver = number("LISTEN_PID"), receiver == getpid(),
            let count = number("LISTEN_FDS"), count > 0, let names = getenv("LISTEN_FDNAMES")
        else { return [] }
        let known = String(cString: names).split(separator: ":", omittingEmptySubsequences: false)
        var found: [Int32] = []
        for (index, name) in known.prefix(Int(count)).enumerated() where name == wanted {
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
