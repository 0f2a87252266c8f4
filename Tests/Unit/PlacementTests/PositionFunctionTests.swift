import Primitives
import SchemaChecks
import Testing

@testable import Placement

@Suite struct PositionFunctionTests {
    private static let mixed =
        "oaat-ring,prefix=memc.sess.key.,skip=14;xxh64-jump-4,prefix=a%2Cb%00;crc32-mod-3,prefix=a;"
        + "murmur3-rendezvous,name=x:1,name=y:1,prefix=b"

    @Test func recordedChoicesArePredicted() throws {
        let clients = try RecordedClient.all.get()
        #expect(clients.count == 161)
        for client in clients {
            // Each bucket must have one server. Without weights, that is the one with its index.
            var servers: [UInt64: Int] = [:]
            let isIndexed = client.rule.bucketCount == client.serverCount && client.name != "dskit"
            let wrong = client.choices.count { choice in
                guard let bucket = client.function.bucket(of: choice.key.span.bytes)?.bucket
                else { return true }
                let server = servers.updateValue(choice.server, forKey: bucket) ?? choice.server
                return server != choice.server || isIndexed && bucket != choice.server
                    || choice.hash.map { $0 % client.rule.bucketCount != bucket } ?? false
            }
            #expect(client.choices.count == 200 && wrong == 0, "\(client.name) \(client.rule)")
            #expect(!client.rule.libraries.isEmpty)
        }
    }

    @Test(arguments: [
        (ClientHash.crc32, "123456789", UInt64(0xCBF4_3926)), (.crc32, "", 0),
        (.oaat, "a", 0xCA2E_9442), (.fnv1a32, "foobar", 0xBF9C_F968),
        (.fnv1a64, "foobar", 0xF739_67E8), (.xxh64, "", 0xEF46_DB37_51D8_E999),
        (.murmur3, "hello", 0x248B_FA47), (.javaAbs, "polygenelubricants", 0x8000_0000),
    ])
    func publishedValuesMatch(hash: ClientHash, text: String, value: UInt64) {
        let key = Array(text.utf8)
        #expect(hash.value(of: key.span.bytes) == value)
    }

    @Test func withoutRulesThePositionIsTheHash() throws {
        let key = Array("key".utf8)
        #expect(PositionFunction.xxh3.position(of: key) == KeyHash(of: key.span.bytes).value)
        #expect(try PositionFunction(text: "xxh3") == .xxh3)
        #expect(PositionFunction.xxh3.part(ofRule: 0) == 0...UInt64.max)
    }

    @Test func aKeyIsInTheStretchOfItsLongestPrefix() throws {
        let function = try PositionFunction(text: Self.mixed)
        for (rule, prefix) in ["memc.sess.key.", "a,b\0", "a", "b", "memc"].enumerated() {
            for key in [prefix] + (0..<50).map({ "\(prefix)\($0)" }) {
                let bytes = Array(key.utf8)
                let found = function.bucket(of: bytes.span.bytes)
                #expect(found?.rule ?? 4 == rule)
                let stretch = found.map { function.stretch(ofRule: $0.rule, bucket: $0.bucket) }
                #expect(
                    (stretch ?? function.part(ofRule: 4)).contains(function.position(of: bytes)))
            }
        }
    }

    @Test func aRuleForAllKeysHasTheWholeRing() throws {
        let function = try PositionFunction(text: "crc32-mod-3")
        let stretches = (0..<3).map { function.stretch(ofRule: 0, bucket: $0) }
        #expect(!function.hasUnfollowedKeys)
        #expect(stretches[0].lowerBound == 0 && stretches[2].upperBound == .max)
        #expect(stretches[0].upperBound + 1 == stretches[1].lowerBound)
    }

    @Test func theTextIsParsedBackAndTheDescriptionHidesPrefixes() throws {
        let function = try PositionFunction(text: Self.mixed)
        #expect(function.text == Self.mixed)
        #expect("\(function)".hasPrefix("oaat-ring,prefix=*,skip=14;xxh64-jump-4,prefix=*;"))
        #expect(try PositionFunction(text: " CRC32-Mod-5\n").text == "crc32-mod-5")
    }

    @Test(arguments: [
        "", ",", "sha1-ring", "crc32", "crc32-mod", "crc32-mod-0", "crc32-mod-1025", "xxh64-ring",
        "murmur3-mod-3", "murmur3-rendezvous", "crc32-rendezvous,name=a", "crc32-ring,name=a",
        "murmur3-rendezvous,name=a,name=a", "murmur3-rendezvous,name=%20", "crc32-ring,skip=1",
        "crc32-ring,skip=x", "crc32-ring,prefix=%4", "crc32-ring,prefix=", "crc32-ring;oaat-ring",
        "crc32-ring,prefix=" + String(repeating: "p", count: 129),
        (0..<9).map { "crc32-ring,prefix=\($0)" }.joined(separator: ";"),
        "murmur3-rendezvous" + (0..<65).map { ",name=\($0)" }.joined(),
    ])
    func invalidTextIsRefused(text: String) {
        #expect(throws: PlacementError.self) { try PositionFunction(text: text) }
    }

    @Test func theEncodingMatchesTheSchema() throws {
        let schema = try SchemaCheck("hashing.proto")
        let function = try PositionFunction(text: Self.mixed)
        let passed = try schema.pass(function.protobuf, as: "PositionFunction")
        #expect(try PositionFunction(protobuf: passed) == function)
        let sample = ClientHomes.Sample(bucket: 1, member: NodeID(7))
        let homes = try ClientHomes(function, samples: [[sample], [sample], [], []])
        #expect(try ClientHomes(protobuf: schema.pass(homes.protobuf, as: "ClientHomes")) == homes)
        #expect(schema.unmet == [])
        let rule = "rules { hash: HASH_JAVA_ABS reduction: REDUCTION_MODULO buckets: 3 }"
        let named = try PositionFunction(protobuf: schema.encode(rule, as: "PositionFunction"))
        #expect(named.text == "javaabs-mod-3")
        let twice = try schema.encode(rule + rule, as: "PositionFunction")
        #expect(throws: ProtobufError.self) { try PositionFunction(protobuf: twice) }
        #expect(throws: ProtobufError.self) { try ClientHomes(protobuf: []) }
    }
}
