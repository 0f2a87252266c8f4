import Primitives
import SchemaChecks
import Testing

@testable import Coherence

/// Checks our encoding and decoding against protoc and proto/coherence.proto.
@Suite struct ProtocTests {
    private let schema: SchemaCheck

    init() throws { schema = try SchemaCheck("coherence.proto") }

    @Test("messages of all kinds pass through protoc and come back the same")
    func roundTrip() throws {
        for message in WireTests.messages {
            let bytes = try schema.pass(message.protobuf, as: "Message")
            #expect(try CoherenceMessage(protobuf: bytes) == message)
        }
        var note = NearFetchesTests.note
        note.repeated = RepeatedWrite(id: 1, epoch: 2)
        note.piece = ReplyPiece(start: 3, count: 4)
        note.fetches[0].awaitsChange = true
        #expect(try NearNote(protobuf: schema.pass(note.protobuf, as: "NearNote")) == note)
        #expect(schema.unmet.isEmpty, "never compared")
    }

    @Test(
        "the schema's names mean what ours mean",
        arguments: [
            (
                "renewal { boot_id: 2 session: 3 clock: -4 }",
                .renewal(.init(bootID: 2, session: 3, clock: Instant(nanoseconds: -4)))
            ),
            (
                "lease { session: 2 nanoseconds: 3 echo: -4 }",
                .lease(
                    .init(
                        grant: .init(session: 2, nanoseconds: 3),
                        echo: Instant(nanoseconds: -4)))
            ),
            (
                "invalidation { session: 2 id: 3 hash: 4 }",
                .invalidation(.init(session: 2, id: 3, hash: KeyHash(value: 4)))
            ),
            (
                "acknowledged { session: 2 id: 3 hash: 4 }",
                .acknowledged(.init(session: 2, id: 3, hash: KeyHash(value: 4)))
            ),
            (
                "fetch { number: 2 session: 3 key: \"k\" }",
                .fetch(.init(number: 2, session: 3, key: [107]))
            ),
            (
                """
                copy {
                  number: 2 session: 3 key: "k"
                  item { version: 4 flags: 5 client_cas: 6 nanoseconds_left: 7 value: "v" }
                }
                """,
                .copy(
                    .init(
                        number: 2, session: 3, key: [107],
                        item: .init(
                            version: Version(value: 4), flags: 5, clientCAS: 6,
                            nanosecondsLeft: 7, value: [118])))
            ),
            (
                "copy { number: 2 item { nanoseconds_left: 0 } }",
                .copy(
                    .init(
                        number: 2, session: 0, key: [],
                        item: .init(
                            version: Version(value: 0), flags: 0, clientCAS: 0,
                            nanosecondsLeft: 0, value: [])))
            ),
            ("recall: 2", .recall(session: 2)), ("forgotten: 2", .forgotten(session: 2)),
            (
                #"prefix_recall { session: 2 prefixes: "a" }"#,
                .prefixRecall(.init(session: 2, prefixes: [[97]]))
            ),
            ("prefixes_dropped: 2", .prefixesDropped(session: 2)),
            (
                "hot_keys { keys { hash: 2 holders: 3 holders: 4 } keys { hash: 5 } }",
                .hotKeys([
                    .init(hash: KeyHash(value: 2), holders: [NodeID(3), NodeID(4)]),
                    .init(hash: KeyHash(value: 5), holders: []),
                ])
            ),
            (
                """
                heat {
                  operations: 2 bytes: 3
                  keys { key: "k" reads: 5 hits: 6 bytes: 7 }
                }
                """,
                .heat(
                    .init(
                        operations: 2, bytes: 3,
                        keys: [.init(key: [107], reads: 5, hits: 6, bytes: 7)]))
            ),
        ] + AccountWireTests.texts as [(String, CoherenceMessage.Body)])
    func names(text: String, body: CoherenceMessage.Body) throws {
        let bytes = try schema.encode("sender: 9 \(text)", as: "Message")
        #expect(
            try CoherenceMessage(protobuf: bytes)
                == CoherenceMessage(sender: NodeID(9), body: body))
    }
}
