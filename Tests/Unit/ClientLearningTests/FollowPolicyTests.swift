import HashingClients
import Placement
import Primitives
import Testing

@testable import ClientLearning

@Suite struct FollowPolicyTests {
    private func cluster(
        _ library: GeneratedClient.Library = .gomemcache, servers: [Int] = [0, 1, 2],
        nodes: Int = 3,
        keys: Int = 300
    ) -> LearningCluster {
        LearningCluster(
            nodes: nodes, [GeneratedClient(library, servers: servers, keyCount: keys)], rate: 150)
    }

    @Test func aFunctionIsAdoptedAfterTwentySecondsAndSamplingThenSlowsDown() {
        var cluster = cluster()
        cluster.run(seconds: 20)
        #expect(cluster.report.state == .confirming && cluster.adoptions == 0)
        cluster.run(seconds: 15)
        #expect(cluster.run(seconds: 10) == 0)
        #expect(cluster.report.state == .following && cluster.adoptions == 1)
        #expect(cluster.report.quota == ClientModel.trickle)
    }

    @Test func anObstacleIsReportedWithTheGainAndThenEndsTheWait() {
        let obstacle = FollowState.observing
        var cluster = cluster()
        cluster.view.obstacle = obstacle
        cluster.run(seconds: 30)
        #expect(cluster.report.state == obstacle && cluster.adoptions == 0)
        #expect(cluster.report.expectedPerMille == 1_000)
        cluster.view.obstacle = nil
        cluster.run(seconds: 1)
        #expect(cluster.adoptions == 1)
    }

    @Test func clientsThatSpreadOutAreNoLongerSaidToAskOneNode() {
        var cluster = cluster(servers: [1], keys: 50_000)
        cluster.run(seconds: 45)
        #expect(cluster.report.state == .oneNode)
        cluster.clients = [GeneratedClient(.anyNode, servers: [0, 1, 2])]
        cluster.run(seconds: 2)
        #expect(cluster.report.state == .learning)
        cluster.run(seconds: 35)
        #expect(cluster.report.state == .noRule)
    }

    @Test func crossingsAreTenMinutesApartButHomesChangeAtOnce() {
        var cluster = cluster(nodes: 4)
        cluster.run(seconds: 40)
        cluster.clients = [GeneratedClient(.gomemcache, servers: [2, 0, 1], keyCount: 300)]
        cluster.run(seconds: 45)
        #expect(cluster.run(seconds: 1) == 0 && cluster.crossings == 1)
        cluster.clients = [GeneratedClient(.gomemcache, servers: [2, 0, 1, 3], keyCount: 300)]
        cluster.run(seconds: 45)
        #expect(cluster.report.state == .recentCrossing && cluster.report.waitSeconds > 400)
        cluster.rate = 10
        cluster.run(seconds: 500)
        #expect(cluster.view.function.text == "crc32-mod-4" && cluster.crossings == 2)
    }

    @Test(arguments: [([0, 1], 3, true), ([0, 1], 4, false), ([0, 1, 2], 5, false)])
    func noMemberGetsMoreThanOneAndAHalfTimesItsShare(servers: [Int], nodes: Int, acts: Bool) {
        var cluster = cluster(servers: servers, nodes: nodes)
        cluster.run(seconds: 35)
        #expect(cluster.report.state == (acts ? .following : .unbalanced))
    }

    @Test(arguments: [(GeneratedClient.Library.anyNode, [0, 1, 2]), (.gomemcache, [1])])
    func aNamedFunctionGetsNoHomesFromOtherClients(library: GeneratedClient.Library, list: [Int])
        throws
    {
        var cluster = cluster(library, servers: list)
        cluster.view.function = try PositionFunction(text: "crc32-mod-3")
        cluster.run(seconds: 30)
        #expect(cluster.adoptions == 0)
    }

    @Test func aNamedFunctionGetsItsHomesWithoutACrossing() throws {
        var cluster = cluster()
        cluster.view.function = try PositionFunction(text: "crc32-mod-3")
        cluster.run(seconds: 12)
        #expect(cluster.run(seconds: 1) == 0 && cluster.crossings == 0)
    }

    @Test func twoListsInEqualUseChangeNothing() {
        var cluster = cluster(servers: [0, 1, 2, 3], nodes: 5, keys: 100_000)
        cluster.clients.append(GeneratedClient(.gomemcache, servers: [0, 1, 2, 3, 4]))
        cluster.run(seconds: 40)
        #expect(cluster.adoptions == 0)
    }

    @Test func aHotKeyThatGoesToAnyNodeDoesNotHideTheRule() {
        var cluster = cluster()
        cluster.clients.append(
            GeneratedClient(.anyNode, servers: [0, 1, 2], keyCount: 1, prefix: "hot"))
        cluster.run(seconds: 30)
        #expect(cluster.view.function.text == "crc32-mod-3")
    }

    @Test func keysThatStayAtOneNodeWithoutARuleAreReported() {
        // The nodes do not know the names in this list.
        var unknown = cluster(.django, servers: [0, 1, 2])
        var observer = ClientObserver(FollowTimes(), seed: 1)
        var random = SeededGenerator(seed: 1)
        let (client, view) = (unknown.clients[0], ClusterView(owners: []))
        let samples = (0..<3).map { node in
            let keys = (0..<100).map(client.key).filter { client.server(for: $0, &random) == node }
            return (
                LearningCluster.id(node),
                ClientSample(keys: keys, keyRate: 100, names: ["x\(node):1"])
            )
        }
        let reports = (1...5).map {
            observer.step(samples, view, at: Instant(nanoseconds: $0 * 1_000_000_000)).report
        }
        #expect(reports[4].state == .noRule && reports[4].hidesRule)
        unknown.clients = [GeneratedClient(.anyNode, servers: [0, 1, 2], keyCount: 100)]
        unknown.run(seconds: 10)
        #expect(unknown.report.state == .noRule && !unknown.report.hidesRule)
    }

    @Test func aRingIsSampledOnAfterItIsFollowed() {
        var cluster = cluster(.dalli, keys: 1_000_000)
        cluster.rate = 450
        cluster.run(seconds: 45)
        #expect(cluster.crossings == 1 && cluster.report.quota == ClientSample.keyLimit)
        cluster.run(seconds: 45)
        #expect(
            cluster.report.sampledKeys >= 3 * 8_192 && cluster.report.quota == ClientModel.trickle)
        #expect(cluster.view.homes.uncertainty(under: cluster.view.function) < 0.035)
    }

    @Test func outagesAreRememberedUntilClientsHaveNoticedTheReturn() {
        let address = NodeAddress(host: "a", port: 1)
        var member = Member(name: "a", client: address, peer: address)
        var history = ClusterHistory(FollowTimes())
        func outage(_ members: [Member], at seconds: Int64, forgets: Bool = false) -> Bool {
            var view = ClusterView(owners: [])
            view.forgotten = forgets ? [member.id] : []
            history.record(members, .xxh3, at: Instant(nanoseconds: seconds * 1_000_000_000))
            history.complete(&view, at: Instant(nanoseconds: seconds * 1_000_000_000))
            return view.outage != nil
        }
        #expect(!outage([member], at: 0))
        (member.bootID, member.restartedInPlace) = (2, true)
        #expect(!outage([member], at: 1))
        (member.bootID, member.restartedInPlace) = (3, false)
        #expect(outage([member], at: 2) && outage([member], at: 71) && !outage([member], at: 72))
        #expect(outage([], at: 100) && !outage([], at: 101, forgets: true))
        #expect(outage([], at: 699) && !outage([], at: 700))
        let successor = Member(name: "b", client: address, peer: address)
        #expect(outage([successor], at: 800) && !outage([successor], at: 870))
    }
}
