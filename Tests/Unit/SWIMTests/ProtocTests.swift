import Primitives
import SWIM
import SchemaChecks
import Testing

/// Checks our encoding and decoding against protoc and proto/swim.proto.
@Suite struct ProtocTests {
    private let schema: SchemaCheck

    init() throws { schema = try SchemaCheck("swim.proto") }

    @Test("messages of all kinds pass through protoc and come back the same")
    func roundTrip() throws {
        var random = SeededGenerator(seed: 7)
        var kinds: Set<String> = []
        for _ in 0..<60 {
            let message = WireTests.randomMessage(&random)
            kinds.insert(String("\(message.body)".prefix { $0 != "(" }))
            let bytes = try schema.pass(message.protobuf, as: "Message")
            #expect(try SWIMInstance.Message(protobuf: bytes) == message)
        }
        #expect(kinds.count == 9, "\(kinds)")
        #expect(schema.unmet.isEmpty, "never compared")
    }

    @Test("the schema's names mean what ours mean")
    func names() throws {
        let text = """
            version: 1 least_version: 1 sender: 1 boot_id: 2 cluster: 3 stored: 4
            ping_request { sequence: 5 target: 6 address: "six:1" }
            updates {
              id: 7 incarnation: 8 boot_id: 9 status: STATUS_SUSPECT accusers: 10 accusers: 11
              metadata {
                name: "n" peer: "p:1" client: "c:1" http: "h:1" zone: "z" weight: 12
                client_ip: "i" protocol_version: 14 near: true heir_of: 15 only_joins: true
                release: 3000
              }
            }
            updates { id: 13 status: STATUS_LEFT }
            """
        let bytes = try schema.encode(text, as: "Message")
        var facts = SWIMInstance.Metadata(
            name: "n", peer: "p:1", client: "c:1", http: "h:1", zone: "z", weight: 12)
        facts.clientIP = "i"
        facts.protocolVersion = 14
        facts.isNear = true
        facts.heirOf = 15
        facts.onlyJoins = true
        facts.release = 3_000
        let expected = SWIMInstance.Message(
            sender: NodeID(1), bootID: 2, cluster: 3, stored: 4,
            body: .pingRequest(sequence: 5, target: NodeID(6), address: "six:1"),
            updates: [
                .init(
                    id: NodeID(7), incarnation: 8, bootID: 9, status: .suspect,
                    accusers: [NodeID(10), NodeID(11)], metadata: facts),
                .init(id: NodeID(13), incarnation: 0, bootID: 0, status: .left),
            ])
        #expect(try SWIMInstance.Message(protobuf: bytes) == expected)
    }
}
