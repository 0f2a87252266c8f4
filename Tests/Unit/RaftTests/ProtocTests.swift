import Primitives
import Raft
import SchemaChecks
import Testing

/// Checks our encoding and decoding against protoc and proto/raft.proto.
@Suite struct ProtocTests {
    private let schema: SchemaCheck

    init() throws { schema = try SchemaCheck("raft.proto") }

    @Test func everythingPassesThroughProtoc() throws {
        for message in MessageWireTests.messages {
            let bytes = try schema.pass(message.protobuf, as: "Message")
            #expect(try Message(protobuf: bytes) == message)
        }
        for record in [
            .start(previousIndex: 7, resets: true), .batch(MessageWireTests.entries),
        ] as [RaftInstance.LogRecord] {
            let content = Array(
                record.framed.dropFirst(RecordFrame.headBytes)
                    .dropLast(RecordFrame.footBytes))
            let bytes = try schema.pass(content, as: "LogRecord")
            #expect(try RaftInstance.LogRecord(protobuf: bytes) == record)
        }
        for state in [
            RaftInstance.HardState(term: 5, vote: NodeID(0)), RaftInstance.HardState(term: 6),
        ] {
            let content = Array(
                state.framed.dropFirst(RecordFrame.headBytes)
                    .dropLast(RecordFrame.footBytes))
            let bytes = RecordFrame.encode(try schema.pass(content, as: "HardState"))
            #expect(try RaftInstance.HardState(framed: bytes) == state)
        }
        let snapshot = RaftInstance.Snapshot(
            index: 9, term: 3, configuration: MessageWireTests.configuration, data: [1, 0, 255])
        let content = Array(
            snapshot.framed.dropFirst(RecordFrame.headBytes)
                .dropLast(RecordFrame.footBytes))
        let bytes = RecordFrame.encode(try schema.pass(content, as: "Snapshot"))
        #expect(try RaftInstance.Snapshot(framed: bytes) == snapshot)
        #expect(schema.unmet.isEmpty, "never compared")
    }

    /// Only the field numbers carry the meaning: the schema's names must have the same numbers.
    @Test func theSchemaNamesWhatWeMean() throws {
        let text = """
            term: 6
            append {
              previous_index: 10 previous_term: 5 commit_index: 9
              entries { term: 6 index: 11 command: "ab" }
              entries { term: 6 index: 12 configuration { voters: 1 voters: 2 learners: 3 } }
              entries { term: 6 index: 13 no_operation { } }
            }
            """
        let bytes = try schema.encode(text, as: "Message")
        let members = RaftInstance.Configuration(
            voters: [NodeID(1), NodeID(2)], learners: [NodeID(3)])
        let append = RaftInstance.Append(
            previousIndex: 10, previousTerm: 5,
            entries: [
                Entry(term: 6, index: 11, payload: .command([97, 98])),
                Entry(term: 6, index: 12, payload: .configuration(members)),
                Entry(term: 6, index: 13, payload: .noOperation),
            ], commitIndex: 9)
        #expect(try Message(protobuf: bytes) == Message(term: 6, body: .append(append)))
    }
}
