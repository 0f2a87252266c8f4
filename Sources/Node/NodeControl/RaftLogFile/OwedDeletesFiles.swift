// The files in which owed deletes outlive their process.
//
// Each event loop appends to a file of its own, without a sync: the kernel keeps the bytes if the
// process crashes. An orderly stop syncs them, so that they also survive a reboot. The next process
// takes over all files, and removes them once it has written their deletes to its own.
internal import Glibc
package import Logging
internal import NodeTransport
internal import Primitives
internal import Raft
package import Routing
internal import Synchronization

/// The files `owed-deletes*` in a node's directory, whose records are framed like those of the log.
package final class OwedDeletesFiles: Sendable {
    private static let prefix = "owed-deletes"

    private struct State {
        /// Each loop's open file, and the length of its whole records.
        var files: [Int: (descriptor: Int32, length: Int)] = [:]
        /// The files of earlier processes.
        var inherited: [String] = []
        /// Each loop's last error, until its whole file has been written again.
        var failures: [Int: NodeError] = [:]
    }

    /// The directory.
    let path: String
    /// The start of the names of this process's files.
    private let ownPrefix = "\(prefix).\(String(UInt64.random(in: 0 ... .max), radix: 16))."
    private let state = Mutex(State())

    init(in path: String) { self.path = path }

    /// Returns the deletes that earlier processes have left.
    func load(_ logger: Logger) throws(NodeError) -> [OwedDelete] {
        guard access(path, F_OK) == 0 else { return [] }
        let directory = try LogDirectory(path: path, calls: .system)
        let names = try directory.names().filter {
            $0.hasPrefix(Self.prefix) && !$0.hasPrefix(ownPrefix)
        }
        var deletes: [OwedDelete] = []
        // An unfinished replacement has nothing that the file to be replaced lacks.
        for name in names where !name.hasSuffix(LogDirectory.temporarySuffix) {
            if Self.decode(try directory.read(name) ?? [], into: &deletes) { continue }
            logger.warning(
                "the saved owed deletes are damaged; send flush_all to remove stale values")
        }
        if deletes.isEmpty {
            for name in names { try directory.remove(name) }
        } else {
            state.withLock { $0.inherited = names }
        }
        return deletes
    }

    /// Appends a file's deletes, and returns false if it is damaged.
    private static func decode(_ bytes: [UInt8], into deletes: inout [OwedDelete]) -> Bool {
        var offset = 0
        while true {
            switch RecordFrame.read(bytes, at: offset) {
            // The client of a write whose record is torn has had no reply.
            case .end, .torn: return offset > 0 || bytes.isEmpty
            case .damaged: return false
            case .record(let content):
                guard let record = try? ClusterHandover(protobuf: Array(bytes[content])) else {
                    return false
                }
                deletes += record.deletes
                offset = content.upperBound + RecordFrame.footBytes
            }
        }
    }

    private static func encode(_ deletes: [OwedDelete]) -> [UInt8] {
        RecordFrame.encode(ClusterHandover(deletes: deletes).protobuf)
    }

    /// Adds a delete to an event loop's file.
    package func append(_ delete: OwedDelete, loop: Int, _ logger: Logger) {
        let record = Self.encode([delete])
        change(loop: loop, logger) { state throws(NodeError) in
            let name = "\(path)/\(ownPrefix)\(loop)"
            let file = if let file = state.files[loop] { file } else { try open(name) }
            state.files[loop] = file
            let count = pwrite(file.descriptor, record, record.count, file.length)
            guard count == record.count else {
                let code = count < 0 ? errno : ENOSPC
                _ = ftruncate(file.descriptor, file.length)
                throw .logFileFailed(call: "write", path: name, code: code)
            }
            state.files[loop]?.length += count
        }
    }

    private func open(_ name: String) throws(NodeError) -> (descriptor: Int32, length: Int) {
        _ = try LogDirectory(path: path, calls: .system)
        let descriptor = Glibc.open(name, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw .logFileFailed(call: "open", path: name, code: errno) }
        return (descriptor, lseek(descriptor, 0, SEEK_END))
    }

    /// Replaces an event loop's file, or removes it if nothing is owed.
    ///
    /// Loop 0 has taken over the inherited deletes, so their files are removed with its own.
    package func replace(with deletes: [OwedDelete], loop: Int, _ logger: Logger) {
        change(loop: loop, logger) { state throws(NodeError) in
            if let file = state.files.removeValue(forKey: loop) { close(file.descriptor) }
            let directory = try LogDirectory(path: path, calls: .system)
            let name = "\(ownPrefix)\(loop)"
            if !deletes.isEmpty {
                try directory.replace(name, with: Self.encode(deletes))
            } else if access(directory.path(of: name), F_OK) == 0 {
                try directory.remove(name)
            }
            while loop == 0, let former = state.inherited.popLast() { try directory.remove(former) }
            state.failures[loop] = nil
        }
    }

    private func change(
        loop: Int, _ logger: Logger, _ body: (inout State) throws(NodeError) -> Void
    ) {
        state.withLock { state in
            do throws(NodeError) { try body(&state) } catch {
                if state.failures.isEmpty {
                    logger.warning("owed deletes will be lost if this process ends: \(error)")
                }
                state.failures[loop] = error
            }
        }
    }

    /// Makes the files durable, or throws if they lack a delete.
    func synchronize() throws(NodeError) {
        let (descriptors, failure) = state.withLock {
            ($0.files.values.map(\.descriptor), $0.failures.values.first)
        }
        for descriptor in descriptors where fdatasync(descriptor) != 0 {
            throw .logFileFailed(call: "fdatasync", path: path, code: errno)
        }
        try LogDirectory(path: path, calls: .system).synchronizeNames()
        if let failure { throw failure }
    }
}
