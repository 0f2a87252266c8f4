// Report files, which are read and written as a whole.
import Glibc
import Platform
import TextFiles

/// Reads and writes the files of a benchmark.
public enum ReportFile {
    /// The maximum size of a report file to read, in bytes; a report of 100 runs takes a few MiB.
    static let limitBytes = 256 << 20

    /// Writes `text` to `path`, and replaces an existing file.
    ///
    /// The text goes to a temporary file first, so that an interrupted write leaves the old file
    /// intact.
    public static func write(_ text: String, to path: String) throws(ConsoleError) {
        if isSpecial(path) { return try writeWhole(text, to: path) }
        let draft = "\(path).\(getpid()).tmp"
        do throws(ConsoleError) {
            try writeWhole(text, to: draft)
        } catch {
            unlink(draft)
            guard case .cannotWrite(_, let reason) = error else { throw error }
            throw .cannotWrite(file: path, reason: reason)
        }
        guard rename(draft, path) == 0 else {
            let reason = systemText(errno)
            unlink(draft)
            throw .cannotWrite(file: path, reason: reason)
        }
    }

    /// Returns the content of `path` in UTF-8.
    static func read(_ path: String) throws(ConsoleError) -> [UInt8] {
        do throws(TextProblem) {
            return try TextFile(path: path, limitBytes: limitBytes).bytes
        } catch { throw .unreadableReport(file: path, reason: error.refusal ?? "\(error)") }
    }

    /// Returns true if `path` is a special file, such as /dev/stdout or a pipe, that can't be
    /// replaced.
    private static func isSpecial(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT != S_IFREG
    }

    private static func writeWhole(_ text: String, to path: String) throws(ConsoleError) {
        let descriptor = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o644)
        guard descriptor >= 0 else { throw .cannotWrite(file: path, reason: systemText(errno)) }
        defer { close(descriptor) }
        guard let reason = Console.writeWhole(Array(text.utf8), to: descriptor) else { return }
        throw .cannotWrite(file: path, reason: reason)
    }
}
