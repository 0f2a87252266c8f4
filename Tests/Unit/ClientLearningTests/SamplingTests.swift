import Placement
import Primitives
import SchemaChecks
import Testing

@testable import ClientLearning

@Suite struct SamplingTests {
    /// Offers batches of ten requests, of which those at even places come from peers.
    private func offer(_ count: Int, to sampler: inout KeySampler) {
        for start in stride(from: 0, to: count, by: 10) where sampler.passes(10) {
            while let index = sampler.nextPick(among: 10) {
                Array("\(start + index)".utf8).withUnsafeBytes {
                    sampler.record($0, isFromPeer: index % 2 == 0)
                }
            }
        }
    }

    @Test func aPeriodYieldsAboutItsQuotaFromAllOfItsClients() {
        var sampler = KeySampler(seed: 1)
        offer(1_000, to: &sampler)
        #expect(sampler.endPeriod(nextQuota: 100).count == 0)
        for _ in 0..<3 {
            offer(20_000, to: &sampler)
            let numbers = sampler.endPeriod(nextQuota: 100).unpacked.compactMap {
                Int(String(decoding: $0, as: UTF8.self))
            }
            #expect((45...100).contains(numbers.count) && numbers.allSatisfy { $0 % 2 == 1 })
            #expect(numbers.count { $0 < 10_000 } * 4 > numbers.count)
        }
    }

    @Test func keysFromBeforeANewMemberAreDroppedOnce() {
        var keys = SampledKeys()
        let now = Instant(nanoseconds: 0)
        func add(_ numbers: Range<UInt64>, members: UInt64) {
            for number in numbers {
                _ = keys.add(SampledKey([1], at: NodeID(number % members)), hash: number, at: now)
            }
        }
        add(0..<1_001, members: 2)
        #expect(keys.dropThoseBeforeNewMember(at: now) == false)
        add(1_001..<1_301, members: 3)
        #expect(keys.dropThoseBeforeNewMember(at: now) == true)
        #expect(keys.count == 300)
        #expect(keys.dropThoseBeforeNewMember(at: now) == false)
    }

    @Test func rememberedKeysAreLimitedInNumberSizeAndAge() {
        var keys = SampledKeys()
        let now = Instant(nanoseconds: 0)
        let long = SampledKey([UInt8](repeating: 1, count: 250), at: NodeID(1))
        for hash in 0..<UInt64(34_000) {
            _ = keys.add(long, hash: hash, at: now)
            keys.trimIfDue(to: ClientModel.keyLimit, at: now)
        }
        #expect(keys.count * 250 <= SampledKeys.byteLimit)
        _ = keys.add(SampledKey([2], at: NodeID(1)), hash: 33_000, at: now)
        keys.trimIfDue(to: 100, at: now)
        #expect(keys.count == 100 && keys.steady[0].bytes == [2])
        keys.trim(to: 100, at: now.advanced(by: SampledKeys.ageLimit))
        #expect(keys.count == 0)
    }

    @Test func messagesMatchTheSchemaAndAreLimited() throws {
        let schema = try SchemaCheck("clients.proto")
        var report = ClientReport()
        (report.member, report.waitSeconds, report.sampledKeys) = (NodeID(1), 2, 3)
        (report.scorePerMille, report.expectedPerMille) = (0, 990)
        (report.listsOtherServers, report.hidesRule) = (true, true)
        report.function = try PositionFunction(text: "crc32-ring")
        report.traffic = [.init(member: NodeID(4), keyRate: 5, forwardedRate: 6, homePerMille: 7)]
        var sample = ClientSample(
            keys: [[1], [2]], connections: [0, 9], keyRate: 3, forwardedRate: 2,
            names: ["a:1", "b:1"])
        var last = report
        last.state = .off
        for message in [ClientMessage.report(report), .report(last), .sample(sample)] {
            let bytes = try schema.pass(message.protobuf, as: "ClientMessage")
            #expect(try ClientMessage(protobuf: bytes) == message)
        }
        #expect(schema.unmet == [])
        sample.keys = Array(repeating: [1], count: ClientSample.keyLimit + 1)
        #expect(throws: ProtobufError.self) { try ClientSample(protobuf: sample.protobuf) }
        #expect(ClientSample(keys: sample.keys, keyRate: 1).keys.count == ClientSample.keyLimit)
    }
}
