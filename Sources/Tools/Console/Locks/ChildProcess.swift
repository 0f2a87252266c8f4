import CLinux
import Glibc

/// A command that this process has started and waits for.
struct ChildProcess {
    /// Signals that are forwarded to the command instead of ending this process.
    private static let passedOn = [SIGTERM, SIGHUP, SIGINT, SIGQUIT]
    /// The time that the command gets to exit after a signal before it is killed, in nanoseconds.
    private static let grace: Int64 = 5_000_000_000

    let id: pid_t
    /// True if the command has its own process group, so that its children end with it.
    private let leadsGroup: Bool
    /// Descendant processes that existed before the command started, and so must not be signalled.
    ///
    /// This process inherits them if a shell with children starts it through `exec`.
    private let strangers: [pid_t]

    /// Starts a command, with the lock's name and fencing token in its environment.
    init(_ words: [String], token: UInt64, lock: String) throws(ConsoleError) {
        setenv("KILN_LOCK", lock, 1)
        setenv("KILN_FENCING_TOKEN", "\(token)", 1)
        // Adopt the command's children if the command exits before they do.
        kiln_adopt_orphans()
        // On a terminal, keep the command in our process group so that it can read the keyboard.
        leadsGroup = !Self.hasTerminal
        strangers = ProcessTree.descendants(of: getpid())
        id = try spawn(words, leadsGroup: leadsGroup)
    }

    /// True if standard input is a terminal, or this process is in a terminal's foreground process
    /// group.
    private static var hasTerminal: Bool {
        if isatty(STDIN_FILENO) == 1 { return true }
        let terminal = open("/dev/tty", O_RDONLY | O_CLOEXEC)
        guard terminal >= 0 else { return false }
        defer { close(terminal) }
        return tcgetpgrp(terminal) == getpgrp()
    }

    /// Blocks the signals that ``wait(holding:)`` handles, in this thread and in threads that it
    /// starts later.
    static func holdSignals() {
        block(signals)
        // Restore SIGCHLD's default action, because `waitpid` cannot report the command's exit if
        // the signal is ignored.
        signal(SIGCHLD, SIG_DFL)
    }

    private static let signals = signalSet(passedOn + [SIGCHLD, SIGTSTP])

    /// The command and all its descendants that are still running.
    private var family: [pid_t] { ProcessTree.descendants(of: getpid(), without: strangers) }

    private func send(_ signal: Int32) { for process in family { kill(process, signal) } }

    /// Waits for the command to exit, and terminates it if the lock is lost or about to expire.
    ///
    /// Its descendants are then terminated too, because they must not run once another client has
    /// the lock.
    func wait(holding keeper: LockKeeper) -> LockedCommand.Outcome {
        var (stopped, told): (Int64?, Int64?)
        var code: Int32?
        var signals = Self.signals
        while true {
            let (now, standing) = (LockKeeper.now, keeper.standing)
            if let status = Self.reap(id) {
                code = Self.code(status)
                if stopped != nil {
                    send(SIGKILL)
                } else if let moment = told, now < moment + Self.grace {
                    told = now
                    send(SIGTERM)
                } else {
                    told = nil
                }
            }
            if let code, told == nil || family.isEmpty {
                return stopped == nil ? .ended(code: code) : .lost
            }
            // Send SIGTERM when a sixth of the lock's TTL is left, so the command can exit cleanly.
            let reserve = Int64(keeper.seconds) * 1_000_000_000 / 6
            if stopped == nil, standing.isLost || now > standing.end - reserve {
                (stopped, told) = (now, now)
                send(SIGTERM)
            }
            if let stopped {
                let isOver = !standing.isLost && now > standing.end
                if isOver || now > stopped + Self.grace { send(SIGKILL) }
            } else if let told, code != nil, now > told + Self.grace {
                send(SIGKILL)
            }
            var patience = timespec(tv_sec: 0, tv_nsec: 50_000_000)
            var information = siginfo_t()
            let signal = sigtimedwait(&signals, &information, &patience)
            if signal == SIGTSTP, rest(holding: keeper) {
                (stopped, told) = (LockKeeper.now, LockKeeper.now)
            }
            guard Self.passedOn.contains(signal) else { continue }
            if code == nil { told = now }
            // Forward the signal, unless the terminal has already delivered it to the command.
            if leadsGroup || information.si_code <= 0 { send(signal) }
        }
    }

    /// Reaps all exited children, and returns the status of `process` if it has exited.
    private static func reap(_ process: pid_t) -> Int32? {
        var (status, found): (Int32, Int32?) = (0, nil)
        while case let ended = waitpid(-1, &status, WNOHANG), ended > 0 {
            if ended == process { found = status }
        }
        return found
    }

    /// Suspends this process together with the command until both are resumed.
    ///
    /// The lock is not renewed meanwhile. If there is no shell to resume this process, the kernel
    /// ignores the request to suspend it.
    ///
    /// - Returns: True if the lock was lost meanwhile and the command was killed.
    private func rest(holding keeper: LockKeeper) -> Bool {
        if leadsGroup { send(SIGSTOP) }
        var set = signalSet([SIGTSTP])
        raise(SIGTSTP)
        pthread_sigmask(SIG_UNBLOCK, &set, nil)
        block(set)
        let isLost = LockKeeper.now > keeper.standing.end
        if isLost { send(SIGKILL) }
        if leadsGroup { send(SIGCONT) }
        return isLost
    }

    private static func code(_ status: Int32) -> Int32 {
        let signal = status & 0x7F
        return signal == 0 ? (status >> 8) & 0xFF : 128 + signal
    }
}
