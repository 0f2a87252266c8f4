import Glibc
import Platform

/// Sets up the terminal for `kiln top`: alternate screen, unbuffered input and hidden cursor.
///
/// The terminal's settings are restored on exit, even if a signal ends the process.
struct LiveTerminal: ~Copyable {
    private var before = termios()
    private let styled: Bool

    /// Takes over standard input and output, which must be a terminal.
    init(styled: Bool) throws(ConsoleError) {
        self.styled = styled
        guard tcgetattr(STDIN_FILENO, &before) == 0 else {
            throw .streamFailed(name: "the terminal", reason: systemText(errno))
        }
        var raw = before
        raw.c_lflag &= ~tcflag_t(ICANON | ECHO | ISIG)
        raw.c_iflag &= ~tcflag_t(ICRNL | IXON)
        tcsetattr(STDIN_FILENO, TCSANOW, &raw)
        block(Self.endSignals)
        // Switches to the alternate screen and hides the cursor (xterm's private modes 1049 and
        // 25).
        try Terminal.write("\u{1B}[?1049h\u{1B}[?25l")
    }

    deinit {
        _ = try? Terminal.write("\u{1B}[?25h\u{1B}[?1049l")
        var before = before
        tcsetattr(STDIN_FILENO, TCSANOW, &before)
    }

    /// The current size in columns and lines; 80 by 24 if the terminal does not report it.
    var size: (columns: Int, lines: Int) {
        var size = winsize()
        guard ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0, size.ws_row > 0
        else { return (80, 24) }
        return (Int(size.ws_col), Int(size.ws_row))
    }

    /// Draws `state` over the previous screen.
    func show(_ state: LiveState) throws(ConsoleError) {
        let (columns, lines) = size
        let drawn = LiveScreen(columns: columns, lines: lines, styled: styled).draw(state)
        let rows = drawn.map { "\($0)\u{1B}[K" }
        try Terminal.write("\u{1B}[H" + rows.joined(separator: "\r\n") + "\u{1B}[J")
    }

    /// Waits up to `milliseconds` for input, and returns the keys pressed.
    func keys(within milliseconds: Int32) -> [LiveKey] {
        var descriptor = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        guard poll(&descriptor, 1, milliseconds) > 0 else { return [] }
        var bytes = [UInt8](repeating: 0, count: 256)
        let count = read(STDIN_FILENO, &bytes, bytes.count)
        // End the session at end of input, because the user could no longer quit.
        return count <= 0 ? [.interrupt] : LiveKey.keys(in: Array(bytes[..<count]))
    }

    /// True if a signal has asked the process to end.
    var wasToldToEnd: Bool {
        var set = Self.endSignals
        var now = timespec(tv_sec: 0, tv_nsec: 0)
        return sigtimedwait(&set, nil, &now) > 0
    }

    private static let endSignals = signalSet([SIGTERM, SIGINT, SIGHUP])
}
