import Logging
import Testing

@testable import NodeControl
@testable import Routing

/// The files in which owed deletes pass from one process to the next.
@Suite struct OwedDeletesFilesTests {
    private let folder = LogFolder()
    private let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    private func delete(_ key: String) -> OwedDelete { OwedDelete(key: Array(key.utf8)) }

    private func load(_ files: OwedDeletesFiles) throws -> [String] {
        try files.load(logger).map { String(decoding: $0.key, as: UTF8.self) }.sorted()
    }

    @Test func theNextProcessTakesOverEveryLoopsFile() throws {
        let first = OwedDeletesFiles(in: folder.path)
        first.append(delete("paid"), loop: 0, logger)
        first.replace(with: [delete("a")], loop: 0, logger)
        first.append(delete("b"), loop: 0, logger)
        first.append(delete("c"), loop: 3, logger)
        let second = OwedDeletesFiles(in: folder.path)
        #expect(try load(second) == ["a", "b", "c"])
        #expect(try load(OwedDeletesFiles(in: folder.path)).count == 3, "until they are rewritten")
        second.replace(with: [delete("c")], loop: 0, logger)
        #expect(try load(OwedDeletesFiles(in: folder.path)) == ["c"])
        second.replace(with: [], loop: 0, logger)
        #expect(folder.names == [])
    }

    @Test func theFilesAddWhatWasOwedAfterThePredecessorMadeItsList() {
        var (again, flush) = (delete("a"), delete("a"))
        (again.since, flush.isFlush) = (7, true)
        let restart = SharedRestart()
        restart.bequeath([delete("a")])
        restart.addSaved([again, flush, delete("b")])
        restart.inherit { #expect($0 == [delete("a"), flush, delete("b")]) }
    }

    @Test func aTornRecordCostsNoOther() throws {
        let first = OwedDeletesFiles(in: folder.path)
        for key in ["a", "b"] { first.append(delete(key), loop: 0, logger) }
        let directory = try LogDirectory(path: folder.path, calls: .system)
        let name = try #require(folder.names.first)
        let length = try directory.read(name)?.count ?? 0
        try directory.truncate(name, to: length - 2)
        #expect(try load(OwedDeletesFiles(in: folder.path)) == ["a"])
    }

    @Test func aFailedWriteIsReportedAtTheStop() throws {
        let files = OwedDeletesFiles(in: folder.path + "/missing/folder")
        files.append(delete("a"), loop: 0, logger)
        #expect(throws: (any Error).self) { try files.synchronize() }
    }
}
