import FoundationEssentials
import Glibc
import Platform

/// The standard streams of a command.
public enum Terminal {
    /// True if output may have colours: on a terminal, with NO_COLOR unset or empty (no-color.org).
    public static var isStyled: Bool {
        isStyled(
            isTerminal: isatty(STDOUT_FILENO) == 1,
            noColor: getenv("NO_COLOR").map { String(cString: $0) },
            kind: getenv("TERM").map { String(cString: $0) })
    }

    /// Returns true if output may have colours, given the values of NO_COLOR (`noColor`) and TERM
    /// (`kind`).
    static func isStyled(isTerminal: Bool, noColor: String?, kind: String?) -> Bool {
        isTerminal && (noColor ?? "").isEmpty && kind != "dumb"
    }

    /// The width of standard output; nil unless it is a terminal that reports one.
    public static var columns: Int? {
        var size = winsize()
        let isKnown = ioctl(STDOUT_FILENO, UInt(TIOCGWINSZ), &size) == 0 && size.ws_col > 0
        return isKnown ? Int(size.ws_col) : nil
    }

    /// The process's environment variables.
    static var variables: [String: String] { ProcessInfo.processInfo.environment }

    /// Writes all of `text` to standard output.
    public static func write(_ text: String) throws(ConsoleError) {
        try write(Array(text.utf8))
    }

    /// Writes all of `bytes` to standard output.
    public static func write(_ bytes: [UInt8]) throws(ConsoleError) {
        guard let reason = writeWhole(bytes, to: STDOUT_FILENO) else { return }
        throw .streamFailed(name: "standard output", reason: reason)
    }

    /// Adds standard input to `input`, until it ends or `input` has more than `limit` bytes.
    public static func readInput(into input: inout [UInt8], limit: Int) throws(ConsoleError) {
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while input.count <= limit {
            let count = read(STDIN_FILENO, &chunk, chunk.count)
            if count == 0 { return }
            if count > 0 {
                input += chunk[..<count]
            } else if errno != EINTR {
                throw .streamFailed(name: "standard input", reason: systemText(errno))
            }
        }
    }
}

/// Writes all of `bytes` to `descriptor`, returning nil on success or the system's error message on
/// failure.
func writeWhole(_ bytes: [UInt8], to descriptor: Int32) -> String? {
    var written = 0
    while written < bytes.count {
        let count = bytes[written...].withUnsafeBytes {
            write(descriptor, $0.baseAddress, $0.count)
        }
        if count >= 0 { written += count } else if errno != EINTR { return systemText(errno) }
    }
    return nil
}
