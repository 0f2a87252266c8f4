internal import CLinux
internal import Glibc
internal import Handover
internal import NodeMemory

/// A file without a name, which carries a record or another process's output.
struct HandoverFile: HandoverStorage {
    let descriptor: Int32

    init(descriptor: Int32) { self.descriptor = descriptor }

    /// Finds the file whose descriptor is in an environment variable.
    init?(variable: String) {
        guard let number = getenv(variable).flatMap({ Int32(String(cString: $0)) }) else {
            return nil
        }
        descriptor = number
    }

    /// Creates an empty file; on failure, `errno` is set.
    init?() {
        descriptor = kiln_memory_file("kiln-handover")
        guard descriptor >= 0 else { return nil }
    }

    /// Replaces the contents with a record, and returns 0 or an `errno`.
    func write(_ record: HandoverRecord) -> Int32 { write(record.encoded) }

    /// Replaces the contents, and returns 0 or an `errno`.
    func write(_ bytes: [UInt8]) -> Int32 {
        guard ftruncate(descriptor, 0) == 0 else { return errno }
        return bytes.withUnsafeBytes { SavedFile.write(descriptor, $0, at: 0) }
    }

    func read() -> [UInt8]? {
        var status = stat()
        guard fstat(descriptor, &status) == 0, isNameless else { return nil }
        var bytes = [UInt8](repeating: 0, count: Int(status.st_size))
        return bytes.withUnsafeMutableBytes { SavedFile.read(descriptor, $0, at: 0) } ? bytes : nil
    }

    /// Keeps the file open across `exec`, and returns the entry of the environment that names it.
    func pass(as variable: String) -> String {
        _ = fcntl(descriptor, F_SETFD, 0)
        return "\(variable)=\(descriptor)"
    }

    func erase() -> Bool { isNameless && ftruncate(descriptor, 0) == 0 }

    func close() { Glibc.close(descriptor) }

    /// False if the descriptor is that of some other file, which must not be erased.
    private var isNameless: Bool {
        var status = stat()
        return fstat(descriptor, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
            && status.st_nlink == 0
    }
}
