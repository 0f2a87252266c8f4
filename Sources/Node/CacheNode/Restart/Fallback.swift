// Returns to the previous executable and settings if an heir cannot start.
//
// The check cannot foresee everything: a port may be taken, or the system may refuse a thread. The
// heir then passes its inheritance on, as the previous process did, to that process's executable.
internal import CLinux
internal import Glibc
internal import Handover
internal import NodeTransport
internal import Synchronization

/// The record that a starting heir keeps until nothing can fail any more.
///
/// It has its own descriptors for everything but the connections, so the start may close any.
enum Fallback {
    private static let spare = Mutex<HandoverRecord?>(nil)

    /// True until the heir has started.
    static var isPossible: Bool { spare.withLock { $0 != nil } }

    /// Keeps a copy of a record, if that has a previous executable.
    static func keep(_ record: HandoverRecord) {
        guard let executable = record.previousExecutable else { return }
        let shared = Set(record.connections.map(\.descriptor) + [executable])
        var copy = record
        copy.renumber { descriptor in
            let number =
                shared.contains(descriptor) ? descriptor : fcntl(descriptor, F_DUPFD_CLOEXEC, 0)
            return number >= 0 ? number : nil
        }
        spare.withLock { [copy] in $0 = copy }
    }

    /// Closes the copy of a socket whose port the heir needs.
    static func release(_ socket: HandedSocket) {
        spare.withLock { record in
            let place = record?.sockets.firstIndex {
                ($0.role, $0.name, $0.port) == (socket.role, socket.name, socket.port)
            }
            guard let place, let copy = record?.sockets.remove(at: place) else { return }
            for case let descriptor? in [copy.descriptor, copy.datagram] { close(descriptor) }
            record?.closedSockets.append(copy)
        }
    }

    /// Records files of the heir, which must be removed if it fails.
    static func add(_ files: [OwnFile]) { spare.withLock { $0?.files += files } }

    /// Gives the indexes up, before the heir changes them; they can be rebuilt from the items.
    static func dropIndexes() {
        spare.withLock { if let file = $0?.indexes.take() { close(file) } }
    }

    /// Gives the items up, because the heir has begun to free them as it loads them.
    static func dropItems() {
        spare.withLock { if let file = $0?.memory.take() { close(file) } }
    }

    /// Closes the copy, once the heir has started.
    static func discard() {
        guard var record = spare.withLock({ $0.take() }) else { return }
        record.connections = []
        for descriptor in record.descriptors { close(descriptor) }
    }

    /// Runs a record's previous executable; returns an `errno`, or nil if there is none.
    static func run(_ record: HandoverRecord, because reason: String) -> Int32? {
        var record = record
        // The next process has no fallback, so that two failures end the node.
        guard let executable = record.previousExecutable.take() else { return nil }
        guard let file = HandoverFile() else { return errno }
        _ = fcntl(executable, F_SETFD, FD_CLOEXEC)
        let settings = record.previousSettings
        record.previousSettings = HandedSettings()
        record.failure = String(decoding: reason.utf8.prefix(reasonLimitBytes), as: UTF8.self)
        var program = NodeProgram(path: record.executable)
        // The new executable may be a script that has added arguments.
        program.arguments = record.previousArguments
            .split(separator: 0, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        return program.replaceProcess(record, in: file, settings: settings, executable: executable)
    }

    /// The longest reason that is passed on, well within the record's limit.
    private static let reasonLimitBytes = 1_000

    /// Runs the previous executable if this process is an heir that has not started.
    fileprivate static func run(because reason: String) -> Int32? {
        var record = spare.withLock { $0.take() }
        if var file = HandoverFile(variable: Inheritance.variable) {
            // The start has failed before it took the record.
            unsetenv(Inheritance.variable)
            record = try? HandoverRecord.claim(from: &file)
            file.close()
        }
        return record.flatMap { run($0, because: reason) }
    }
}

extension CacheNodeMain {
    /// Returns to the previous executable and settings after a failed start in a restart in place.
    ///
    /// - Returns: nil if this process is no such heir, and otherwise why that has failed, too.
    public static func fallBack(because reason: String) -> String? {
        Fallback.run(because: reason).map {
            RestartFailure("cannot return to the previous executable", code: $0).reason
        }
    }
}
