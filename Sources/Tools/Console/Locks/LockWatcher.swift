// A process that is killed can neither renew its lock nor stop its command. So `kiln lock` starts a
// second process, which kills the command as soon as the pipe between the two closes.
import Glibc
import Platform

/// The process that kills a locked command if `kiln lock` dies.
public struct LockWatcher {
    /// The hidden argument with which the executable is a watcher.
    private static let argument = "--watch-locked-command"
    /// The most searches for processes that the command has started in the meantime.
    private static let searchLimit = 16

    private let id: pid_t
    private let pipeEnd: Int32

    /// Starts a watcher, in a process group of its own so that a terminal's signals spare it.
    init() throws(ConsoleError) {
        var ends: [Int32] = [-1, -1]
        guard
            socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0
        else { throw .streamFailed(name: "a pipe", reason: systemText(errno)) }
        defer { close(ends[0]) }
        pipeEnd = ends[1]
        id = try spawn(
            ["/proc/self/exe", Self.argument], input: ends[0], output: "/dev/null", leadsGroup: true
        )
    }

    /// Tells the watcher the command's process ID.
    func watch(_ command: pid_t) {
        var command = command
        // This fails only if the watcher has been killed, which is no reason to stop the command.
        _ = send(pipeEnd, &command, MemoryLayout<pid_t>.size, Int32(MSG_NOSIGNAL))
    }

    /// Ends the watcher, because the command has ended.
    func end() {
        if waitpid(id, nil, WNOHANG) == 0, kill(id, SIGKILL) == 0 { waitpid(id, nil, 0) }
        close(pipeEnd)
    }

    /// Does a watcher's work and exits, if this process was started as one.
    public static func runIfAsked() {
        guard CommandLine.arguments.dropFirst() == [argument] else { return }
        var (command, rest): (pid_t, UInt8) = (0, 0)
        let size = MemoryLayout<pid_t>.size
        guard recv(STDIN_FILENO, &command, size, Int32(MSG_WAITALL)) == size, command > 1 else {
            exit(0)
        }
        while read(STDIN_FILENO, &rest, 1) < 0, errno == EINTR {}
        // Stop the processes first, because the children of a killed one cannot be found.
        var family: Set<pid_t> = []
        for _ in 0..<searchLimit {
            let found = Set([command] + ProcessTree.descendants(of: command)).subtracting(family)
            guard !found.isEmpty else { break }
            for process in found { kill(process, SIGSTOP) }
            family.formUnion(found)
        }
        // The command's own process group, if it has one, also has the children that lost a parent.
        for process in Array(family) + [-command] { kill(process, SIGKILL) }
        exit(0)
    }
}
