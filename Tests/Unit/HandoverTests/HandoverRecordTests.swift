import Handover
import Primitives
import SchemaChecks
import Testing

/// The encoding of the record that a process leaves for its heir, and its rules.
@Suite struct HandoverRecordTests {
    private struct File: HandoverStorage {
        var bytes: [UInt8]?
        var isWritable = true

        func read() -> [UInt8]? { bytes }

        mutating func erase() -> Bool {
            if isWritable { bytes = [] }
            return isWritable
        }
    }

    /// A record in which no field has its default.
    static var full: HandoverRecord {
        var record = HandoverRecord()
        (record.attempt, record.pauseStart, record.closedConnections) = (3, 1_000, 2)
        (record.executable, record.failure) = ("/usr/bin/kiln", "gone")
        (record.items, record.memory, record.indexes) = (.kept, 20, 21)
        (record.accountKey, record.cluster, record.closedWriters) = ([1, 2], [3], true)
        record.sockets = [HandedSocket(.peer, descriptor: 4, name: "::1", port: 9, isLocal: true)]
        (record.sockets[0].datagram, record.sockets[0].isManaged) = (5, true)
        var connection = HandedConnection(descriptor: 10)
        (connection.port, connection.spoken, connection.phase) = (11_211, .binary, .challenged)
        connection.login = .init(name: [97], secret: [1])
        connection.retrieval = .init(returnsCAS: true, touches: true, exptime: -1)
        (connection.failedLogins, connection.bytesToSwallow) = (1, 7)
        connection.keepInput(.nothing, buffered: [103])
        (connection.awaitsResult, connection.closingKey) = (true, [4])
        record.files = [HandedFile(path: "/run/kiln.pid", device: 1, inode: 2)]
        connection.unread = [.init(offset: 1, count: 2)]
        (record.previousExecutable, record.replies, record.closedSockets) = (22, 23, record.sockets)
        record.previousArguments = [107, 0, 115]
        record.previousSettings.files = [.init(path: "/dev/stdin", bytes: [35], isStream: true)]
        record.previousSettings.reloaded = [.init(path: "users", bytes: [35], isStream: false)]
        record.connections = [connection, HandedConnection(descriptor: 11)]
        var shard = HandedShard()
        (shard.index, shard.fenceFloor, shard.fences) = ([1, .max], 4, [.init(hash: 8, token: 9)])
        shard.fills = [.init(hash: 5, token: 6, millisecondsLeft: 7, timeouts: 1)]
        record.shards = [shard, HandedShard()]
        return record
    }

    @Test("a record passes through protoc and comes back the same")
    func matchesSchema() throws {
        let schema = try SchemaCheck("handover.proto")
        let bytes = try schema.pass(Self.full.protobuf, as: "Record")
        #expect(try HandoverRecord(protobuf: bytes) == Self.full)
        #expect(schema.unmet.isEmpty, "never compared")
    }

    @Test("a record can be claimed once, and only if it can be erased")
    func isClaimedOnce() throws {
        var file = File(bytes: Self.full.encoded)
        #expect(try HandoverRecord.claim(from: &file) == Self.full)
        #expect(throws: HandoverError.claimed) { try HandoverRecord.claim(from: &file) }
        for var file in [File(bytes: Self.full.encoded, isWritable: false), File(bytes: nil)] {
            #expect(throws: HandoverError.unreadable) { try HandoverRecord.claim(from: &file) }
        }
    }

    @Test("a record that is cut short, changed or of a later version is refused")
    func refusesOtherBytes() {
        let bytes = Self.full.encoded
        for place in 1..<bytes.count {
            #expect(throws: HandoverError.damaged) {
                try HandoverRecord(encoded: Array(bytes[..<place]))
            }
            var changed = bytes
            changed[place] ^= 2
            #expect(throws: HandoverError.self) { try HandoverRecord(encoded: changed) }
        }
        var later = bytes
        later[8] += 1
        #expect(throws: HandoverError.unknownVersion(2)) { try HandoverRecord(encoded: later) }
    }

    @Test("lists past their limit are refused")
    func hasLimits() {
        var record = HandoverRecord()
        record.shards = Array(repeating: HandedShard(), count: HandoverRecord.shardLimit + 1)
        #expect(throws: HandoverError.damaged) { try HandoverRecord(encoded: record.encoded) }
    }

    @Test("descriptors that did not arrive are dropped, and the others get their new numbers")
    func renumbers() {
        var record = Self.full
        #expect(record.descriptors == [4, 5, 10, 11, 20, 21, 23, 22])
        record.renumber { [10, 20].contains($0) ? nil : $0 + 100 }
        #expect(record.descriptors == [104, 105, 111, 121, 123, 122])
        #expect(record.items == .lost && record.closedConnections == 3)
    }

    @Test("an unfinished command comes before the buffered input, unless the connection closes")
    func ordersInput() {
        var connection = HandedConnection(descriptor: 3)
        connection.keepInput(.upload(head: [1], value: [2, 3], terminator: [13]), buffered: [])
        #expect(connection.input == [1, 2, 3, 13])
        connection.keepInput(.withdrawn(command: [4]), buffered: [5])
        #expect(connection.input == [4, 5])
        connection.phase = .closing
        connection.keepInput(.withdrawn(command: [4]), buffered: [5])
        #expect(connection.input.isEmpty)
    }

    @Test("the output has the large values in place, and no byte that was sent", arguments: 0...7)
    func keepsUnsentOutput(sent: Int) {
        let (replies, value): ([UInt8], [UInt8]) = ([1, 2, 3], [8, 9])
        let unsent: [UInt8] = replies.withUnsafeBytes { replies in
            value.withUnsafeBytes { value in
                HandedConnection.unsentPieces(
                    replies, values: [(1, value), (3, value)], sent: sent
                )
                .flatMap { $0.bytes.dropFirst($0.sent) }
            }
        }
        #expect(unsent == Array([1, 8, 9, 2, 3, 8, 9].dropFirst(sent)))
    }

    @Test(
        "a client continues only with the access that the heir's accounts give it",
        arguments: [
            (.commands, false, false, .commands), (.commands, true, true, .commands),
            (.commands, true, false, nil), (.login, true, false, .login),
            (.challenged, true, false, .challenged), (.login, false, false, nil),
            (.closing, true, true, .closing), (.closing, true, false, nil),
        ] as [(HandedConnection.Phase, Bool, Bool, HandedConnection.Phase?)])
    func checksLogin(
        phase: HandedConnection.Phase, requiresLogin: Bool, isValid: Bool,
        expected: HandedConnection.Phase?
    ) {
        var connection = HandedConnection(descriptor: 3)
        (connection.phase, connection.login) = (phase, .init(name: [97], secret: [1]))
        let resumed = connection.resumedPhase(requiresLogin: requiresLogin, isLoginValid: isValid)
        #expect(resumed == expected)
    }
}
