// Checks the executable and the settings on disk, in a child process, before a restart in place.
//
// The child has the node's user, limits and sandbox, and the same command line. It therefore fails
// wherever the heir would: on a file that only root can read, or on a new privileged port.
internal import Placement
internal import CLinux
internal import Glibc
internal import Handover
internal import NodeControl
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
    /// The start of a line that names a file without which the heir would start, but only warn.
    private static let writeLine = "kiln-heir-writes: "
    /// The start of the line with the heir's name in its cluster.
    private static let nameLine = "kiln-heir-name: "
    /// The line of a child that has returned the contents of its settings files.
    private static let settingsLine = "kiln-heir-settings"
    /// The line with which an heir says that it can read backup roles; 0.5.0 requires it.
    private static let rolesLine = "kiln-heir-backup-roles"
    /// The longest time that a child may take.
    private static let timeoutSeconds = 30
    /// The most characters of a child's complaint that are reported.
    private static let reasonLimit = 1_000

    /// The result of a check that has passed.
    struct Heir {
        /// The layout and geometry of the heir's memory.
        let plan: String
        /// The files that were checked.
        let settings: HandedSettings
    }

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
        let isMember = record.sockets.contains { $0.role == .peer }
        try CacheNodeMain.check(
            configuration, InheritedSockets(record.sockets, isRehearsal: true),
            greeting: isMember ? MembersToGreet(encoded: record.cluster) : nil)
        try MemoryShape(configuration.memory).checkAddressSpace()
        for path in configuration.lockedFiles { print(lockLine + path) }
        for path in configuration.optionalFiles { print(writeLine + path) }
        if let name = configuration.cluster?.nodeName { print(nameLine + name) }
        if let file = SettingsFiles.inherited {
            let code = file.write(SettingsFiles.shared.settings.protobuf)
            guard code == 0 else { throw .system(call: "write", code: code) }
            print(settingsLine)
        }
        print(rolesLine)
        print(verdict + MemoryShape(configuration.memory).plan(for: configuration.memory))
        return 0
    }

    /// Checks the heir, and returns what it needs; `tend` is called while waiting.
    static func run(
        _ program: NodeProgram, sockets: [HandedSocket], _ shared: NodeShared, tend: () -> Void
    ) throws(RestartFailure) -> Heir {
        let clock = shared.clock
        // A program that ignores the variable would start a second node, so ask it first.
        var probe = program
        probe.arguments = ["kiln", "restart", "--check-support"]
        let support = try output(of: probe, HandoverRecord(), nil, clock, tend)
        guard support.contains(where: { $0 == supportLine }) else {
            throw RestartFailure(
                "\(program.path) cannot take over a running node (it says: \(reason(support)))")
        }
        var record = HandoverRecord()
        record.sockets = sockets
        // A check has no use for the cluster's state, so that field carries the members.
        record.cluster = MembersToGreet(of: shared).encoded
        guard let file = HandoverFile() else { throw RestartFailure(noFile, code: errno) }
        defer { file.close() }
        let streams = SettingsFiles.shared.settings.streams
        let code = file.write(HandedSettings(files: streams).protobuf)
        guard code == 0 else { throw RestartFailure(noFile, code: code) }
        let lines = try output(of: program, record, file, clock, tend)
        guard let line = lines.last(where: { $0.hasPrefix(verdict) }) else {
            throw RestartFailure(reason(lines))
        }
        try checkConflicts(lines, shared)
        guard lines.contains(where: { $0 == settingsLine }),
            let settings = file.read().flatMap({ try? HandedSettings(protobuf: $0) })
        else { throw RestartFailure("the check has not returned the settings that it read") }
        return Heir(plan: String(line.dropFirst(verdict.count)), settings: settings)
    }

    /// Checks the files and the name that the child cannot tell from this process's own.
    private static func checkConflicts(
        _ lines: [Substring], _ shared: NodeShared
    ) throws(RestartFailure) {
        func values(_ start: String) -> [String] {
            lines.filter { $0.hasPrefix(start) }.map { String($0.dropFirst(start.count)) }
        }
        let own = shared.configuration.lockedFiles.compactMap(inode)
        for path in values(lockLine) {
            guard let file = inode(path), !own.contains(file), isLocked(path) else { continue }
            throw RestartFailure("another process uses \(path)")
        }
        for path in values(writeLine)
        where !shared.configuration.optionalFiles.contains(path) && access(path, W_OK) != 0 {
            do throws(NodeError) { try Listener.checkFolder(of: path) } catch {
                throw RestartFailure("\(error)")
            }
        }
        for name in values(nameLine) where name != shared.cluster?.member.name {
            guard let other = shared.topology?.members.first(where: { $0.name == name }) else {
                continue
            }
            throw RestartFailure("\(NodeError.nameTaken(name: name, address: other.peer.text))")
        }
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
        of program: NodeProgram, _ record: HandoverRecord, _ settings: HandoverFile?,
        _ clock: NodeClock, _ tend: () -> Void
    ) throws(RestartFailure) -> [Substring] {
        guard let input = HandoverFile() else { throw RestartFailure(noFile, code: errno) }
        defer { input.close() }
        guard let output = HandoverFile() else { throw RestartFailure(noFile, code: errno) }
        defer { output.close() }
        let code = input.write(record)
        guard code == 0 else { throw RestartFailure(noFile, code: code) }
        let passed = settings.map { [$0.pass(as: SettingsFiles.variable)] } ?? []
        let child = try program.start(
            adding: ["\(variable)=1"] + passed, input: input.descriptor, output: output.descriptor)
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

extension NodeConfiguration {
    /// The files that a starting node does without if it cannot write them.
    fileprivate var optionalFiles: [String] { memory.lockedFiles + [pidFile].compactMap { $0 } }
}
