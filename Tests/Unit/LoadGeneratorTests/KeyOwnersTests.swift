import Placement
import Primitives
import Testing
import ToolClient

@testable import LoadGenerator

@Suite struct KeyOwnersTests {
    private let topology: Topology
    private let servers: [ServerTarget]

    init() throws {
        let members = [("a", 1), ("b", 0), ("c", 3)].enumerated().map { index, facts in
            Member(
                name: facts.0, bootID: 1, weight: facts.1, zone: "",
                client: NodeAddress(host: "10.0.0.\(index)", port: 11_211),
                peer: NodeAddress(host: "10.0.0.\(index)", port: 1))
        }
        topology = try Topology(founding: members)
        // In another order than the table's.
        servers = [2, 0].map { index in
            ServerTarget(
                name: "server \(index)", location: .network(host: "10.0.0.\(index)", port: 11_211))
        }
    }

    @Test("each key goes to the server of its owner")
    func findsOwners() throws {
        let owners = try KeyOwners(topology: topology.protobuf, servers)
        let table = try RoutingTable(topology, for: NodeID(0))
        var counts = [0, 0]
        for number in 0..<1_000 {
            let key = Array("key:\(number)".utf8)
            let place = owners.server(of: key.span.bytes)
            let owner = table.route(key.span.bytes, KeyHash(of: key.span.bytes)).owner
            #expect(topology.members[Int(owner)].name == ["c", "a"][place])
            counts[place] += 1
        }
        #expect(counts[0] > counts[1] && counts[1] > 0)
    }

    @Test("an owner that is not named is an error; a member that owns nothing need not be")
    func namesWhatIsMissing() throws {
        let missing = "--routing owner: c owns keys, but --server does not list 10.0.0.2:11211"
        #expect(throws: LoadError.contradiction(missing)) {
            try KeyOwners(topology: topology.protobuf, Array(servers.dropFirst()))
        }
    }

    @Test("bytes that are no table are an error")
    func refusesGarbage() {
        #expect(throws: LoadError.self) { try KeyOwners(topology: [1, 2, 3], servers) }
    }

    @Test(
        "the table is found in the answer",
        arguments: [
            (#"{"epoch":3,"topology":"00ff1A"}"#, [0, 255, 26] as [UInt8]?),
            (#"{"topology":""}"#, []), (#"{"topology":"0"}"#, nil), (#"{"topology":"0g"}"#, nil),
            (#"{"topology":"00"#, nil), (#"{"epoch":3}"#, nil), ("", nil),
        ])
    func isFound(answer: String, bytes: [UInt8]?) {
        #expect(KeyOwners.topology(in: Array(answer.utf8)) == bytes)
    }
}
