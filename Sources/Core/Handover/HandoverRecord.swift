// Everything that a node's process passes to its heir in a restart in place, besides the items.
package import Primitives

/// The state that a process leaves for its heir.
///
/// Descriptors are named by their numbers in the process that wrote the record. The encoding is a
/// 24-byte head (magic number, version, checksum) and a Protobuf message; see proto/handover.proto.
package struct HandoverRecord: Equatable, Sendable {
    /// The version that this build writes.
    ///
    /// Increase it only for a change that an older heir may not ignore.
    package static let version: UInt64 = 1
    /// The versions that this build reads.
    package static let knownVersions = 1...version
    /// "KILNHND" and a newline.
    private static let magic: UInt64 = 0x0A44_4E48_4E4C_494B
    private static let headBytes = 24
    /// The maximum number of connections or sockets: Linux's default limit on open files.
    package static let descriptorLimit = 1 << 20
    /// The maximum number of shards, ample for any number of threads.
    package static let shardLimit = 4_096
    /// The maximum length of a path or a message, in bytes.
    package static let textLimit = 8_192

    /// The form in which the items are passed on.
    package enum Items: UInt8, Sendable {
        /// There are none, and any that the heir finds elsewhere are stale.
        case lost
        /// ``HandoverRecord/memory`` is a memory file, which the heir uses in place.
        case kept
        /// ``HandoverRecord/memory`` has the form of a `--save-to` file, which the heir loads.
        case reloaded
    }

    /// The number of restarts that were asked for since the node was last started.
    package var attempt = 0
    /// The time at which clients were last served, in nanoseconds since the machine booted.
    package var pauseStart: Int64 = 0
    /// The path of the executable on disk.
    package var executable = ""
    /// The reason why the heir runs the previous executable and settings; otherwise empty.
    package var failure = ""
    /// The executable and the settings to return to if the heir cannot start.
    package var previousExecutable: Int32?
    package var previousSettings = HandedSettings()
    /// The previous executable's command line, with a zero byte between the words.
    package var previousArguments: [UInt8] = []
    package var sockets: [HandedSocket] = []
    /// The sockets that a failed heir has closed; their ports must be opened again.
    package var closedSockets: [HandedSocket] = []
    /// The files to remove unless the heir uses them too.
    package var files: [HandedFile] = []
    package var connections: [HandedConnection] = []
    /// The file with the connections' unread replies.
    package var replies: Int32?
    /// The number of client connections that could not be passed on.
    package var closedConnections = 0
    /// True if one of them had written, so that its client may have dropped later writes.
    package var closedWriters = false
    /// The key under which plain passwords are hashed, so that the heir can compare them.
    package var accountKey: [UInt8] = []
    package var items = Items.lost
    /// The file with the items.
    package var memory: Int32?
    /// The file with the shards' indexes; nil if the heir has to rebuild them.
    package var indexes: Int32?
    package var shards: [HandedShard] = []
    /// The state of a cluster member, in a format of its own.
    package var cluster: [UInt8] = []

    package init() {}

    /// All descriptors that must reach the heir.
    package var descriptors: [Int32] {
        sockets.flatMap { [$0.descriptor] + ($0.datagram.map { [$0] } ?? []) }
            + connections.map(\.descriptor)
            + [memory, indexes, replies, previousExecutable].compactMap { $0 }
    }

    /// Replaces each descriptor with its number in the heir, and drops those that did not arrive.
    package mutating func renumber(_ number: (Int32) -> Int32?) {
        sockets = sockets.compactMap { socket in
            guard let descriptor = number(socket.descriptor) else { return nil }
            var socket = socket
            (socket.descriptor, socket.datagram) = (descriptor, socket.datagram.flatMap(number))
            return socket
        }
        let count = connections.count
        connections = connections.compactMap { connection in
            guard let descriptor = number(connection.descriptor) else { return nil }
            var connection = connection
            connection.descriptor = descriptor
            return connection
        }
        closedConnections += count - connections.count
        // The record does not say which connections have written.
        if connections.count < count { closedWriters = true }
        (replies, previousExecutable) = (
            replies.flatMap(number), previousExecutable.flatMap(number)
        )
        (memory, indexes) = (memory.flatMap(number), indexes.flatMap(number))
        if memory == nil { items = .lost }
    }

    // MARK: Encoding

    /// The record as it is stored in its file.
    package var encoded: [UInt8] {
        let body = protobuf
        let head = [Self.magic, Self.version, KeyHash(of: body.span.bytes).value]
        return head.flatMap { word in (0..<8).map { UInt8(truncatingIfNeeded: word >> ($0 * 8)) } }
            + body
    }

    /// Decodes the result of ``encoded``.
    package init(encoded bytes: [UInt8]) throws(HandoverError) {
        guard !bytes.isEmpty else { throw .claimed }
        func word(_ number: Int) -> UInt64 {
            bytes[number * 8..<number * 8 + 8].reversed().reduce(0) { $0 << 8 | UInt64($1) }
        }
        guard bytes.count >= Self.headBytes, word(0) == Self.magic else { throw .damaged }
        guard Self.knownVersions.contains(word(1)) else { throw .unknownVersion(word(1)) }
        let body = Array(bytes[Self.headBytes...])
        guard KeyHash(of: body.span.bytes).value == word(2) else { throw .damaged }
        do throws(ProtobufError) { try self.init(protobuf: body) } catch { throw .damaged }
    }

    /// Reads a record and erases it, so that no second process can use it.
    ///
    /// A service manager keeps the file if the heir crashes. The next process would otherwise
    /// execute the same input again, and trust an index that no longer matches the items.
    package static func claim(
        from storage: inout some HandoverStorage
    ) throws(HandoverError) -> HandoverRecord {
        guard let bytes = storage.read() else { throw .unreadable }
        guard storage.erase() else { throw .unreadable }
        return try HandoverRecord(encoded: bytes)
    }
}

/// The file that carries a ``HandoverRecord`` from one process to the next.
package protocol HandoverStorage {
    /// Returns all bytes, or nil on an error.
    func read() -> [UInt8]?
    /// Removes all bytes, and returns false on an error.
    mutating func erase() -> Bool
}

extension HandoverRecord: ProtobufMessage {
    package static var blank: Self { Self() }

    package mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.int(1, &attempt, limit: Int.max / 2)
        try fields.zigZag(2, &pauseStart)
        try fields.string(3, &executable, limit: Self.textLimit)
        try fields.string(4, &failure, limit: Self.textLimit)
        try fields.parts(5, &sockets, limit: Self.descriptorLimit)
        try fields.parts(6, &connections, limit: Self.descriptorLimit)
        try fields.int(7, &closedConnections, limit: Int.max / 2)
        try fields.bytes(8, &accountKey, limit: 32)
        try fields.code(9, &items)
        try fields.count(10, &memory)
        try fields.count(11, &indexes)
        try fields.parts(12, &shards, limit: Self.shardLimit)
        try fields.bytes(13, &cluster, limit: .max)
        try fields.bool(14, &closedWriters)
        try fields.parts(15, &files, limit: Self.descriptorLimit)
        try fields.count(16, &previousExecutable)
        try fields.part(17, &previousSettings)
        try fields.parts(18, &closedSockets, limit: Self.descriptorLimit)
        try fields.count(19, &replies)
        try fields.bytes(20, &previousArguments, limit: .max)
    }
}
