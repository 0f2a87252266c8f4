import Console
import Glibc
import Platform
import Synchronization
import TextFiles

/// Reads passwords, but never from the command line, which every user of the machine can see.
enum Password {
    /// The maximum length of a typed password, which is more than any server accepts.
    private static let limitBytes = 1_024
    /// The timeout for the next key press.
    private static let timeoutMilliseconds: Int32 = 300_000
    /// Caches the passwords read so far, because some commands read their settings twice.
    private static let known = Mutex<[String?: [UInt8]]>([:])
    /// The maximum size of a password file, which may have more text after the first line.
    private static let fileLimitBytes = 64 << 10
    private static let marksWarning =
        "the password begins or ends with a space, or is in quotation marks"

    /// Returns the password from `file`, from KILN_PASSWORD or from a prompt, in that order.
    ///
    /// - Parameters:
    ///   - file: The option `--password-file`.
    ///   - isNew: True for a new password, which has to be typed twice.
    /// - Returns: The password, which is not empty.
    /// - Throws: ``ConsoleError/noCredentials(reason:)`` if there is none.
    static func read(_ file: String?, isNew: Bool = false) throws(ConsoleError) -> [UInt8] {
        if let password = known.withLock({ $0[file] }) { return password }
        let password = try find(file, isNew: isNew)
        known.withLock { $0[file] = password }
        return password
    }

    private static func find(_ file: String?, isNew: Bool) throws(ConsoleError) -> [UInt8] {
        if let file { return try read(file: file) }
        if let text = getenv("KILN_PASSWORD") {
            let bytes = UnsafeRawBufferPointer(start: text, count: strlen(text))
            guard let line = bytes.split(whereSeparator: { $0 == 10 || $0 == 13 }).first else {
                throw .noCredentials(reason: "KILN_PASSWORD is empty")
            }
            let password = Array(line)
            if TextFile.bare(password[...]) != password[...] {
                printError("KILN_PASSWORD: \(marksWarning); using it unchanged")
            }
            return password
        }
        // Without a terminal, the prompt would be invisible and the command would wait forever.
        guard isatty(STDIN_FILENO) == 1, isatty(STDERR_FILENO) == 1 else {
            throw .noCredentials(
                reason: "there is no password in KILN_PASSWORD: set it, or use --password-file")
        }
        return try ask(isNew: isNew)
    }

    private static func read(file: String) throws(ConsoleError) -> [UInt8] {
        do throws(TextProblem) {
            let text = try TextFile(path: file, limitBytes: fileLimitBytes)
            guard let line = text.lines.first(where: { !$0.trimmed.isEmpty }) else {
                throw TextProblem(reason: "the file contains no password")
            }
            // Keep surrounding spaces and quotes, because they may be part of the password. Print a
            // warning in case they are not, since a server does not say why a login failed.
            if TextFile.bare(line.bytes) != line.bytes {
                let doubt = line.problem(marksWarning)
                printError("--password-file \(printable(file)): \(doubt); using it unchanged")
            }
            return Array(line.bytes)
        } catch { throw .noCredentials(reason: "--password-file \(printable(file)): \(error)") }
    }

    private static func ask(isNew: Bool) throws(ConsoleError) -> [UInt8] {
        let password = try readHidden("Password: ")
        guard !password.isEmpty else { throw .noCredentials(reason: "the password is empty") }
        if isNew, try readHidden("Repeat password: ") != password {
            throw .noCredentials(reason: "the passwords do not match: try again")
        }
        return password
    }

    /// Reads a line from the terminal without echoing it.
    ///
    /// Keystrokes are read one at a time, so that the terminal's settings can be restored before
    /// Ctrl-C ends the process.
    private static func readHidden(_ prompt: String) throws(ConsoleError) -> [UInt8] {
        var before = termios()
        guard tcgetattr(STDIN_FILENO, &before) == 0 else {
            throw .streamFailed(name: "the terminal", reason: systemText(errno))
        }
        var silent = before
        silent.c_lflag &= ~tcflag_t(ECHO | ICANON | ISIG)
        tcsetattr(STDIN_FILENO, TCSAFLUSH, &silent)
        _ = write(STDERR_FILENO, prompt, prompt.utf8.count)
        let line = readKeys()
        tcsetattr(STDIN_FILENO, TCSAFLUSH, &before)
        _ = write(STDERR_FILENO, "\n", 1)
        guard let line else {
            signal(SIGINT, SIG_DFL)
            raise(SIGINT)
            throw .noCredentials(reason: "interrupted")
        }
        return line
    }

    /// Returns the input up to the end of the line; nil after ctrl-C.
    private static func readKeys() -> [UInt8]? {
        let (interrupt, end, backspace, clear, delete): (UInt8, UInt8, UInt8, UInt8, UInt8) = (
            3, 4, 8, 21, 127
        )
        var line: [UInt8] = []
        while line.count < limitBytes {
            var terminal = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
            // A timeout counts as an empty password.
            guard poll(&terminal, 1, timeoutMilliseconds) != 0 else { return [] }
            var key: UInt8 = 0
            let count = Glibc.read(STDIN_FILENO, &key, 1)
            if count < 0, errno == EINTR { continue }
            guard count == 1 else { return line }
            switch key {
            case 10, 13, end: return line
            case interrupt: return nil
            case clear: line = []
            case backspace, delete:
                // Erase a whole UTF-8 character, which may have several bytes.
                while let last = line.popLast(), last & 0xC0 == 0x80 {}
            default: line.append(key)
            }
        }
        return line
    }
}
