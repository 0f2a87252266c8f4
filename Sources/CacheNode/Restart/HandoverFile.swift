internal import CLinux
internal import Glibc
internal import Handover
internal import NodeMemory

/// A file without a name, which carries a record or another process's output.
struct HandoverFile: HandoverStorage {
    let descriptor: Int32

    init(descriptor: Int32) { self.descriptor = descriptor }

    /// Creates an empty file; on failure, `errno` is set.
    init?() {
        descriptor = kiln_memory_file("kiln-handover")
        guard descriptor >= 0 else { return nil }
    }

    /// Replaces the contents with a record, and returns 0 or an `errno`.
    func write(_ record: HandoverRecord) -> Int32 {
        guard ftruncate(descriptor, 0) == 0 else { return errno }
        return record.encoded.withUnsafeBytes { SavedFile.write(descriptor, $0, at: 0) }
    }

    func read() -> [UInt8]? {
        var status = stat()
        guard fstat(descriptor, &status) == 0, isNameless else { return nil }
        var bytes = [UInt8](repeating: 0, count: Int(status.st_size))
        return bytes.withUnsafeMutableBytes { SavedFile.read(descriptor, $0, at: 0) } ? bytes : nil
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
