import Glibc
import Platform

/// Starts a program.
///
/// This process may block signals while it measures or waits; in the new program none are blocked.
///
/// - Parameters:
///   - words: The program's path, or its name in PATH, and its arguments.
///   - input: The descriptor for its input; nil for this process's own input.
///   - output: The file for its output; nil for this process's own output.
///   - leadsGroup: True for a process group of its own, so that its children end with it.
/// - Returns: The process ID; the caller has to wait for the process.
/// - Throws: ``ConsoleError/streamFailed(name:reason:)`` if there is no such program.
func spawn(
    _ words: [String], input: Int32? = nil, output: String? = nil, leadsGroup: Bool = false
) throws(ConsoleError) -> pid_t {
    var actions = posix_spawn_file_actions_t()
    posix_spawn_file_actions_init(&actions)
    defer { posix_spawn_file_actions_destroy(&actions) }
    if let input { posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO) }
    if let output {
        posix_spawn_file_actions_addopen(
            &actions, STDOUT_FILENO, output, O_WRONLY | O_CREAT | O_APPEND, 0o600)
        posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO)
    }
    var attributes = posix_spawnattr_t()
    posix_spawnattr_init(&attributes)
    defer { posix_spawnattr_destroy(&attributes) }
    var none = signalSet([])
    posix_spawnattr_setsigmask(&attributes, &none)
    var flags = Int16(POSIX_SPAWN_SETSIGMASK)
    if leadsGroup {
        flags |= Int16(POSIX_SPAWN_SETPGROUP)
        posix_spawnattr_setpgroup(&attributes, 0)
    }
    posix_spawnattr_setflags(&attributes, flags)
    var arguments = words.map { strdup($0) } + [nil]
    defer { for argument in arguments { free(argument) } }
    var process: pid_t = 0
    let failure = posix_spawnp(&process, words[0], &actions, &attributes, &arguments, environ)
    guard failure == 0 else {
        throw .streamFailed(name: words[0], reason: systemText(failure))
    }
    return process
}

/// Returns a set of `signals`.
func signalSet(_ signals: [Int32]) -> sigset_t {
    var set = sigset_t()
    sigemptyset(&set)
    for signal in signals { sigaddset(&set, signal) }
    return set
}

/// Blocks signals in this thread, and in those that it starts later.
func block(_ signals: sigset_t) {
    var signals = signals
    pthread_sigmask(SIG_BLOCK, &signals, nil)
}
