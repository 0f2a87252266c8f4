// Runs the node's executable again: as a child for the checks, and in place of this process.
internal import CLinux
internal import Glibc
internal import Handover
internal import NodeTransport
internal import Platform
internal import Primitives

/// The executable, arguments and environment with which this node was started.
struct NodeProgram {
    /// The variables that name descriptors of this process, which mean nothing to another.
    private static let ownVariables = ["LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"]

    /// The path by which the executable was started, before any symbolic link was followed.
    var path: String
    var arguments: [String]

    /// Describes this process; `path` is given if a previous process knew it.
    init(path: String?) {
        let given = kiln_started_path().map { String(cString: $0) } ?? ""
        // A process that was started from a descriptor has only the path of its mapping.
        let isUsable = !given.isEmpty && !given.hasPrefix("/proc/") && !given.hasPrefix("/dev/fd/")
        self.path = Self.throughShellDirectory(path ?? (isUsable ? given : Self.mappedPath))
        arguments = processArguments
    }

    /// Prefixes a relative path with the working directory as the shell has named it.
    ///
    /// That name may contain a symbolic link, which an upgrade points to another release.
    private static func throughShellDirectory(_ path: String) -> String {
        guard !path.hasPrefix("/"), let directory = getenv("PWD").map({ String(cString: $0) }),
            directory.hasPrefix("/"), let named = OwnFile(directory + "/."),
            OwnFile(".")?.isSame(as: named) == true
        else { return path }
        return directory + "/" + path.dropFirst(path.hasPrefix("./") ? 2 : 0)
    }

    /// The path of the running executable, with all symbolic links followed.
    static var mappedPath: String {
        var bytes = [UInt8](repeating: 0, count: Int(PATH_MAX))
        let count = readlink("/proc/self/exe", &bytes, bytes.count)
        return String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
    }

    /// Numbers that change whenever the file at ``path`` is replaced or written.
    var identity: [Int] {
        var status = stat()
        guard stat(path, &status) == 0 else { return [] }
        return [
            Int(truncatingIfNeeded: status.st_dev), Int(truncatingIfNeeded: status.st_ino),
            status.st_size, status.st_mtim.tv_sec, status.st_mtim.tv_nsec,
        ]
    }

    /// Replaces this process with an heir, and returns an `errno` only if that fails.
    ///
    /// The heir starts with `settings`. It runs the file at ``path``, unless
    /// `executable` is the descriptor of another one.
    func replaceProcess(
        _ record: HandoverRecord, in file: HandoverFile, settings: HandedSettings,
        executable: Int32? = nil
    ) -> Int32 {
        guard let settingsFile = HandoverFile() else { return errno }
        defer { settingsFile.close() }
        for code in [file.write(record), settingsFile.write(settings.protobuf)]
        where code != 0 {
            return code
        }
        RestartMoment.recordWritten.reach()
        for descriptor in record.descriptors { _ = fcntl(descriptor, F_SETFD, 0) }
        let variables = [
            file.pass(as: Inheritance.variable), settingsFile.pass(as: SettingsFiles.variable),
        ]
        return withVectors(adding: variables, removing: []) { arguments, environment in
            if let executable {
                fexecve(executable, arguments, environment)
            } else {
                execve(path, arguments, environment)
            }
            return errno
        }
    }

    /// Starts the program as a child with `input` as standard input, and all output in `output`.
    func start(
        adding variables: [String], input: Int32, output: Int32
    ) throws(RestartFailure) -> pid_t {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO)
        posix_spawn_file_actions_adddup2(&actions, output, STDOUT_FILENO)
        posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO)
        var process: pid_t = 0
        let code = withVectors(adding: variables, removing: ["NOTIFY_SOCKET"]) {
            posix_spawn(&process, path, &actions, nil, $0, $1)
        }
        guard code == 0 else { throw RestartFailure("cannot run \(path)", code: code) }
        return process
    }

    private typealias Vector = [UnsafeMutablePointer<CChar>?]

    /// Calls `body` with the arguments and the environment as C arrays.
    private func withVectors(
        adding variables: [String], removing names: [String], _ body: (Vector, Vector) -> Int32
    ) -> Int32 {
        var environment: Vector = []
        var entry = kiln_environment()
        while let text = entry?.pointee {
            let name = String(String(cString: text).prefix { $0 != "=" })
            if !(names + Self.ownVariables).contains(name) { environment.append(text) }
            entry = entry?.successor()
        }
        let copies: Vector = (variables + arguments).map { strdup($0) }
        defer { for copy in copies { free(copy) } }
        environment += copies.prefix(variables.count)
        return body(copies.dropFirst(variables.count) + [nil], environment + [nil])
    }
}

/// The reason why a restart is given up, worded for the operator.
struct RestartFailure: Error {
    let reason: String

    init(_ reason: String) { self.reason = reason }

    init(_ reason: String, code: Int32) {
        self.reason = "\(reason) (\(systemText(code)))"
    }
}
