import Console
import Glibc
import Platform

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

    /// The lines that are not empty.
    var lineSet: Set<Substring> { Set(text.split(separator: "\n")) }
}

/// Writes files and folders that only their owner can read, and changes nothing if that fails.
struct FileBatch {
    private var created: [String] = []
    /// The renames that end the batch, once all else has succeeded.
    private var moves: [(from: String, to: String)] = []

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
        for (from, to) in batch.moves where rename(from, to) != 0 { throw failure(at: to) }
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

    /// Creates or replaces a file at the end of the batch.
    mutating func replace(_ file: NewFile, in folder: String) throws(InitError) {
        let staged = NewFile(".\(file.name).new", file.text, isExecutable: file.isExecutable)
        let path = "\(folder)/\(staged.name)"
        // An interrupted command may have left one.
        guard unlink(path) == 0 || errno == ENOENT else { throw Self.failure(at: path) }
        try create(staged, in: folder)
        move(path, to: "\(folder)/\(file.name)")
    }

    /// Renames a file or folder at the end of the batch.
    mutating func move(_ path: String, to target: String) { moves.append((path, target)) }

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
