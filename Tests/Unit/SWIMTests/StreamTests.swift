import Primitives
import Testing

@testable import SWIM

/// Members that datagrams do not reach, and one that nobody answers.
@Suite struct StreamTests {
    /// Returns each member's notifications about lost datagrams, in order.
    private func blocks(_ cluster: TestCluster) -> [[Bool]] {
        cluster.nodes.map { node in
            node.events.compactMap {
                if case .datagramsBlocked(_, let isBlocked) = $0.effect { isBlocked } else { nil }
            }
        }
    }

    @Test("where only streams pass nobody is doubted, and it is said once of each member")
    func streamsAlone() throws {
        var cluster = try TestCluster(4, seed: 1)
        cluster.blocksDatagrams = true
        cluster.run(milliseconds: 30_000)
        #expect(cluster.changes(to: .suspect, of: [0, 1, 2, 3], seenBy: [0, 1, 2, 3]).isEmpty)
        #expect(blocks(cluster).allSatisfy { $0 == [true, true, true] })
        cluster.blocksDatagrams = false
        cluster.run(milliseconds: 10_000)
        #expect(blocks(cluster).allSatisfy { $0.filter { !$0 }.count == 3 })
    }

    @Test("streams alone tell of newcomers and of the dead")
    func newsOverStreams() throws {
        var cluster = try TestCluster(4, seed: 2, isJoined: false)
        cluster.blocksDatagrams = true
        #expect(cluster.run(atMost: .seconds(10)) { $0.agree } != nil)
        cluster.run(milliseconds: 5_000)
        cluster.crash(3)
        let time = cluster.run(atMost: .seconds(10)) { $0.all([0, 1, 2], hold: [3], for: .dead) }
        #expect(time != nil)
        #expect(cluster.changes(to: .suspect, of: [0, 1, 2], seenBy: [0, 1, 2]).isEmpty)
    }

    @Test("lost packets are no firewall")
    func losses() throws {
        var cluster = try TestCluster(5, seed: 3)
        cluster.lossPercent = 5
        cluster.run(milliseconds: 60_000)
        #expect(blocks(cluster).allSatisfy { $0.isEmpty })
    }

    @Test("who hears nobody tells nobody whom it suspects, and declares nobody dead")
    func deafness() throws {
        var cluster = try TestCluster(4, seed: 4)
        cluster.cuts = [(0, 3), (1, 3), (2, 3)]
        cluster.run(milliseconds: 20_000)
        #expect(cluster.changes(to: .suspect, of: [0, 1, 2], seenBy: [0, 1, 2]).isEmpty)
        #expect(cluster.changes(to: .dead, of: [0, 1, 2], seenBy: [3]).isEmpty)
        #expect(cluster.nodes[3].instance.isIsolated)
        #expect(cluster.nodes[3].events.contains { $0.effect == .deaf(true) })
        cluster.cuts = []
        #expect(cluster.run(atMost: .seconds(20)) { $0.agree } != nil)
        #expect(cluster.nodes[3].events.contains { $0.effect == .deaf(false) })
    }

    // MARK: Who is asked for things

    /// An instance that knows members 2 to 9, of whom `accusers` suspect member 3.
    private func hearing(_ accusers: [UInt64]) throws -> SWIMInstance {
        var instance = try Lone.instance()
        for id in 2...9 as ClosedRange<UInt64> { Lone.hear(Lone.update(id), &instance) }
        Lone.hear(Lone.update(3, .suspect, accusers: accusers.map { NodeID($0) }), &instance)
        return instance
    }

    @Test("one accuser alone does not keep others from asking a member, two do")
    func accusers() throws {
        var instance = try hearing([4])
        #expect(instance.member(NodeID(3))?.isAvoided == false)
        let effects = Lone.hear(
            Lone.update(3, .suspect, accusers: [NodeID(4), NodeID(5)]), &instance)
        let member = try #require(instance.member(NodeID(3)))
        #expect(member.isAvoided && effects == [.memberChanged(member)])
        Lone.hear(Lone.update(3, incarnation: 2), &instance)
        #expect(instance.member(NodeID(3))?.isAvoided == false)
    }

    @Test("a suspect that answers this member is asked, whoever suspects it")
    func answers() throws {
        var instance = try hearing([4, 5])
        #expect(instance.member(NodeID(3))?.isAvoided == true)
        var sequence: UInt64?
        for effect in Lone.tick(until: 900, &instance) {
            guard case .send(let message, _) = effect,
                case .ping(let number, NodeID(3)) = message.body
            else { continue }
            sequence = number
        }
        Lone.receive(.ack(sequence: try #require(sequence)), from: 3, &instance)
        #expect(instance.member(NodeID(3))?.isAvoided == false)
        #expect(instance.member(NodeID(3))?.status == .suspect)
    }
}
