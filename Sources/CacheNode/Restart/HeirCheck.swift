// Checks the executable and the settings on disk, in a child process, before a restart in place.
//
// The child has the node's user, limits and sandbox, and the same command line. It therefore fails
// wherever the heir would: on a file that only root can read, or on a new privileged port.
internal import CLinux
internal import Glibc
internal import Handover
internal import NodeMemory
internal import NodeTransport
internal import Primitives

/// Both sides of the check that precedes a restart in place.
public enum HeirCheck {
    /// The output of `kiln restart --check-support`.
    public static let supportLine = "this executable can take over a running node"
    /// The variable that makes `kiln serve` check its settings against the record on its input.
    private static let variable = "_KILN_RESTART_CHECK"
    /// The start of the line with which the child reports success, and its memory plan.
    private static let verdict = "kiln-heir: "
    /// The start of a line that names a file which the heir would lock.
    private static let lockLine = "kiln-heir-locks: "
    /// The longest time that a child may take.
    private static let timeoutSeconds = 30
    /// The most characters of a child's complaint that are reported.
    private static let reasonLimit = 1_000

    /// True if this process is such a child.
    static var isAsked: Bool { getenv(variable) != nil }

    /// Runs the checks in the child, and returns its exit code.
    static func answer(_ configuration: NodeConfiguration) throws(NodeError) -> Int32 {
        var file = HandoverFile(descriptor: STDIN_FILENO)
        let record: HandoverRecord
        do throws(HandoverError) { record = try HandoverRecord.claim(from: &file) } catch {
            print("kiln: \(error)")
            return 78
        }
        try CacheNodeMain.check(configuration, InheritedSockets(record.sockets, isRehearsal: true))
        for path in configuration.memory.lockedFiles { print(lockLine + path) }
        print(verdict + MemoryShape(configuration.memory).plan(for: configuration.memory))
        return 0
    }

    /// Checks the heir, and returns its memory plan; `tend` is called while waiting.
    static func run(
        _ program: NodeProgram, sockets: [HandedSocket], _ shared: NodeShared, tend: () -> Void
    ) throws(RestartFailure) -> String {
        let clock = shared.clock
        // An older release would ignore the variable and start a second node, so ask it first.
        var probe = program
        probe.arguments = ["kiln", "restart", "--check-support"]
        let support = try output(of: probe, HandoverRecord(), clock, tend)
        guard support.contains(where: { $0 == supportLine }) else {
            throw RestartFailure(
                "\(program.path) cannot take over a running node (it says: \(reason(support))); to"
                    + " run an older release, stop the node and start it again")
        }
        var record = HandoverRecord()
        record.sockets = sockets
        let lines = try output(of: program, record, clock, tend)
        guard let line = lines.last(where: { $0.hasPrefix(verdict) }) else {
            throw RestartFailure(reason(lines))
        }
        // The child cannot tell this process's locks from those of another node.
        let own = shared.configuration.memory.lockedFiles.compactMap(inode)
        for line in lines where line.hasPrefix(lockLine) {
            let path = String(line.dropFirst(lockLine.count))
            guard let file = inode(path), !own.contains(file), isLocked(path) else { continue }
            throw RestartFailure("another process uses \(path)")
        }
        return String(line.dropFirst(verdict.count))
    }

    private static func inode(_ path: String) -> [UInt]? {
        var status = stat()
        return stat(path, &status) == 0 ? [UInt(status.st_dev), UInt(status.st_ino)] : nil
    }

    private static func isLocked(_ path: String) -> Bool {
        let descriptor = SavedFile.open(path)
        guard descriptor >= 0 else { return false }
        defer { close(descriptor) }
        return flock(descriptor, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK
    }

    /// Returns a child's error messages, or else its first line.
    private static func reason(_ lines: [Substring]) -> String {
        let errors = ["kiln: ", "Error: "].flatMap { prefix in
            lines.filter { $0.hasPrefix(prefix) }.map { $0.dropFirst(prefix.count) }
        }
        let text = (errors.isEmpty ? Array(lines.prefix(1)) : errors).joined(separator: "; ")
        return text.isEmpty ? "it ended without a message" : String(text.prefix(reasonLimit))
    }

    /// Runs a child with a record on its input, and returns the lines of its output.
    private static func output(
        of program: NodeProgram, _ record: HandoverRecord, _ clock: NodeClock, _ tend: () -> Void
    ) throws(RestartFailure) -> [Substring] {
        guard let input = HandoverFile() else { throw RestartFailure(noFile, code: errno) }
        defer { input.close() }
        guard let output = HandoverFile() else { throw RestartFailure(noFile, code: errno) }
        defer { output.close() }
        let code = input.write(record)
        guard code == 0 else { throw RestartFailure(noFile, code: code) }
        let child = try program.start(
            adding: "\(variable)=1", input: input.descriptor, output: output.descriptor)
        let end = clock.now.advanced(by: .seconds(timeoutSeconds))
        while waitpid(child, nil, WNOHANG) == 0 {
            guard clock.now < end else {
                kill(child, SIGKILL)
                waitpid(child, nil, 0)
                throw RestartFailure(
                    "\(program.path) did not finish its check within \(timeoutSeconds) s")
            }
            tend()
            usleep(2_000)
        }
        return String(decoding: output.read() ?? [], as: UTF8.self).split(separator: "\n")
    }

    private static let noFile = "cannot create a file for the check"
}
