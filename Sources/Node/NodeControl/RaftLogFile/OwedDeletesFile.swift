// The file in which a node that stops leaves its undelivered deletes to its next start.
internal import NodeTransport
internal import Primitives
internal import Raft
internal import Routing

/// The file `owed-deletes` in a data directory: one record, framed like those of the log.
struct OwedDeletesFile: ~Copyable {
    private static let name = "owed-deletes"

    private let directory: LogDirectory

    init(in path: String) throws(NodeError) {
        directory = try LogDirectory(path: path, calls: .system)
    }

    /// Writes the deletes durably.
    func write(_ deletes: [InheritedDelete]) throws(NodeError) {
        let record = ClusterHandover(deletes: deletes).protobuf
        try directory.replace(Self.name, with: RecordFrame.encode(record))
    }

    /// Removes the file and returns its deletes: none if it is missing, and nil if it is damaged.
    func take() throws(NodeError) -> [InheritedDelete]? {
        guard let bytes = try directory.read(Self.name) else { return [] }
        try directory.remove(Self.name)
        guard case .record(let content) = RecordFrame.read(bytes, at: 0) else { return nil }
        return (try? ClusterHandover(protobuf: Array(bytes[content])))?.deletes
    }
}
