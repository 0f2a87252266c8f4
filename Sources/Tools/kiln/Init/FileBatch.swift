import Console
import Glibc
import ToolClient

/// A file that is yet to be written.
struct NewFile {
    let name: String
    let text: String
    let isExecutable: Bool

    init(_ name: String, _ text: String, isExecutable: Bool = false) {
        self.name = name
        self.text = text
        self.isExecutable = isExecutable
    }

    init(_ name: String, lines: [String]) { self.init(name, lines.joined(separator: "\n") + "\n") }
}

/// Creates files and folders that only their owner can read, and never replaces one.
struct FileBatch {
    private var created: [String] = []

    /// Runs `body`; if it fails, removes what it has created, so that the command can be repeated.
    static func run(_ body: (inout FileBatch) throws(InitError) -> Void) throws(InitError) {
        let previousMask = umask(0o077)
        defer { umask(previousMask) }
        var batch = FileBatch()
        do throws(InitError) { try body(&batch) } catch {
            for path in batch.created.reversed() where remove(path) != 0 {
                let reason = systemText(errno)
                printError("kiln: cannot remove the incomplete \(printable(path)): \(reason)")
            }
            throw error
        }
    }

    /// Creates a folder with its files.
    mutating func create(folder: String, with files: [NewFile] = []) throws(InitError) {
        guard mkdir(folder, 0o700) == 0 else { throw Self.failure(at: folder) }
        created.append(folder)
        for file in files { try create(file, in: folder) }
    }

    /// Creates a file in an existing folder.
    mutating func create(_ file: NewFile, in folder: String) throws(InitError) {
        let path = "\(folder)/\(file.name)"
        let mode: mode_t = file.isExecutable ? 0o700 : 0o600
        let descriptor = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard descriptor >= 0 else { throw Self.failure(at: path) }
        defer { close(descriptor) }
        created.append(path)
        try Self.write(file.text, to: descriptor, at: path)
    }

    /// Appends lines to an existing file; this is not undone, so it must be the last step.
    func append(_ lines: [String], to path: String) throws(InitError) {
        let descriptor = open(path, O_WRONLY | O_APPEND | O_CLOEXEC)
        guard descriptor >= 0 else { throw Self.failure(at: path) }
        defer { close(descriptor) }
        // An editor may have left the last line without its ending.
        try Self.write("\n\(lines.joined(separator: "\n"))\n", to: descriptor, at: path)
    }

    private static func write(_ text: String, to descriptor: Int32, at path: String)
        throws(InitError)
    {
        var rest = Array(text.utf8)
        while !rest.isEmpty {
            let count = Glibc.write(descriptor, rest, rest.count)
            guard count >= 0 else { throw failure(at: path) }
            rest.removeFirst(count)
        }
        guard fsync(descriptor) == 0 else { throw failure(at: path) }
    }

    private static func failure(at path: String) -> InitError {
        errno == EEXIST ? .exists(path: path) : .cannotWrite(path: path, code: errno)
    }
}
