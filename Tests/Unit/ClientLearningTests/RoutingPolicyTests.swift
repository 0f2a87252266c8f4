import HashingClients
import Placement
import Primitives
import Testing

@testable import ClientLearning

/// Tells server lists from balancers by the nodes and connections at which keys arrive.
@Suite struct RoutingPolicyTests {
    private struct Request {
        var key: String
        var node: Int
        var connection = 0
    }

    /// A leader that sees 30 requests a second.
    private struct Leader {
        var view = ClusterView(owners: (0..<3).map { ClusterView.Owner(LearningCluster.id($0)) })
        private var observer = ClientObserver(FollowTimes(), seed: 1)
        private var random = SeededGenerator(seed: 1)
        private var time: Int64 = 0
        var function = PositionFunction.xxh3

        /// Returns the stored verdict after some seconds of the requests for random numbers.
        mutating func see(seconds: Int = 60, _ requests: (Int) -> [Request]) -> ClientRouting {
            for _ in 0..<seconds {
                let all = (0..<30).flatMap { _ in requests(Int(random.next() >> 24)) }
                let samples = (0..<3).map { node in
                    let own = all.filter { $0.node == node }
                    let sample = ClientSample(
                        keys: own.map { Array($0.key.utf8) },
                        connections: own.map { UInt8($0.connection) }, keyRate: own.count)
                    return (LearningCluster.id(node), sample)
                }
                time += 1_000_000_000
                let outcome = observer.step(samples, view, at: Instant(nanoseconds: time))
                function = outcome.report.function
                view.routing = outcome.routing ?? view.routing
            }
            return view.routing
        }
    }

    private func verdict(_ requests: (Int) -> [Request]) -> ClientRouting {
        var leader = Leader()
        return leader.see(requests)
    }

    /// Sends a key to the node that a hash unknown to Kiln chooses for `hashed`.
    private static func listed(_ key: String, by hashed: String? = nil, worker: Int = 0) -> Request
    {
        let hash = KeyHash(of: Array("\(hashed ?? key)!".utf8).span.bytes)
        return Request(key: key, node: Int(hash.value % 3), connection: worker)
    }

    /// Returns a name like a session's, which no weak hash relates to the number.
    private static func name(_ number: Int) -> String {
        String(KeyHash(of: Array("\(number)".utf8).span.bytes).value, radix: 36)
    }

    private static func balanced(_ key: String, worker: Int) -> Request {
        Request(key: key, node: worker % 3, connection: worker)
    }

    @Test(arguments: [20, 3_000, 30_000], [1, 12])
    func anUnknownHashIsAServerList(keys: Int, workers: Int) {
        let found = verdict { [Self.listed("k\($0 % keys)", worker: $0 / keys % workers)] }
        #expect(found == .byKey)
    }

    @Test func hashTagsAndAKeyOnEveryServerAreAServerList() {
        let found = verdict { number in
            let tag = "\(number % 30)"
            return [
                Self.listed("{\(tag)}:\(number / 30 % 20)", by: tag),
                Request(key: "flush_number", node: number % 7 % 3),
            ]
        }
        #expect(found == .byKey)
    }

    @Test func aKnownRuleNeedsNoRepeatedKeys() {
        let client = GeneratedClient(.gomemcache, servers: [1, 1, 1, 0, 2], keyCount: 1 << 40)
        var cluster = LearningCluster(nodes: 3, [client], rate: 300)
        cluster.run(seconds: 10)
        #expect(cluster.report.state == .unbalanced && cluster.view.routing == .byKey)
    }

    @Test(arguments: [2, 3, 12])
    func sharedKeysShowABalancer(workers: Int) {
        let found = verdict { [Self.balanced("k\($0 % 1_000)", worker: $0 / 1_000 % workers)] }
        #expect(found == .anyNode)
    }

    @Test(arguments: [1, 3, 6, 12])
    func keysOfOneConnectionEachProveNothing(workers: Int) {
        let found = verdict { number in
            let worker = number / 100 % workers
            return [
                Self.balanced(
                    "worker\(worker):\(Self.name(number % (100 * workers)))", worker: worker)
            ]
        }
        #expect(found == .unknown)
    }

    @Test func stickySessionsAndFillsAfterMissesProveNothing() {
        #expect(verdict { [Self.balanced(Self.name($0 % 500), worker: $0 % 500 % 23)] } == .unknown)
        let fills = verdict {
            Array(repeating: Self.balanced("k\($0)", worker: $0 % 997 % 3), count: 2)
        }
        #expect(fills == .unknown)
    }

    @Test func fewStickyWorkersAndABulkLoadProveNothing() {
        var leader = Leader()
        _ = leader.see(seconds: 10) { [Self.balanced(Self.name($0 % 300), worker: 99)] }
        #expect(leader.see { [Self.balanced(Self.name($0 % 300), worker: $0 % 6)] } != .byKey)
    }

    /// Java's hash modulo 31 happens to separate these two sets of keys.
    @Test(arguments: [30, 1_000])
    func aBulkLoadAtOneNodeAndWorkAtAnotherProveNothing(loaded: Int) {
        var leader = Leader()
        _ = leader.see(seconds: 2) { [Self.balanced("kept-\(1_000 + $0 % loaded)", worker: 0)] }
        #expect(leader.see { [Self.balanced("key:verify:\($0 % 100)", worker: 1)] } == .unknown)
    }

    @Test(arguments: [2, 3, 6, 12], [30, 100])
    func serialKeysOfOneConnectionEachProveNothing(workers: Int, keys: Int) {
        let found = verdict { number in
            let worker = number / keys % workers
            return [Self.balanced("worker\(worker):\(number % keys)", worker: worker)]
        }
        #expect(found == .unknown)
    }

    /// This hash sends long runs of these keys to one node, as if each worker had its own.
    @Test func aRuleThatKeepsSimilarKeysTogetherIsFoundOnceTheListIsKnown() {
        var leader = Leader()
        _ = leader.see(seconds: 45) { number in
            let key = "user:\(1_000 + number % 150):bio"
            let node = ClientHash.crc15.value(of: Array(key.utf8).span.bytes) % 2
            return [Request(key: key, node: Int(node), connection: number / 150 % 4)]
        }
        #expect(leader.function.text == "crc15-mod-2")
    }

    @Test func workersThatSpreadTheirOwnKeysHaveAServerList() {
        #expect(verdict { [Self.listed("w\($0 % 4):\($0 / 4 % 150)", worker: $0 % 4)] } == .byKey)
    }

    @Test func aServerListIsRecognizedDuringAnOutage() {
        var leader = Leader()
        leader.view.outage = LearningCluster.id(1)
        #expect(leader.see { [Self.balanced("b\($0 % 300)", worker: $0 / 300 % 12)] } == .unknown)
        #expect(leader.see(seconds: 120) { [Self.listed("k\($0 % 300)")] } == .byKey)
    }

    @Test func aSmallListBesideABalancerAndTwoOrdersOfAListAreMixed() {
        let minority = verdict {
            [Self.listed("a\($0 % 20)"), Self.balanced("b\($0 % 200)", worker: $0 / 200 % 12)]
        }
        let orders = verdict { number in
            var request = Self.listed("k\(number % 200)", worker: number / 200 % 2)
            if request.connection == 1 { request.node = 2 - request.node }
            return [request]
        }
        #expect(minority == .mixed && orders == .mixed)
    }

    @Test func bothWaysTogetherAreMixed() {
        let found = verdict {
            [Self.listed("a\($0 % 300)"), Self.balanced("b\($0 % 300)", worker: $0 / 300 % 12)]
        }
        #expect(found == .mixed)
    }

    @Test func aServerListOutlastsItsChangeButNotABalancer() {
        var leader = Leader()
        #expect(leader.see { [Self.listed("k\($0 % 300)")] } == .byKey)
        for _ in 0..<20 {
            #expect(
                leader.see(seconds: 10) { [Self.listed("k\($0 % 300)", by: "\($0 % 300)")] }
                    == .byKey)
        }
        let balancer = { [Self.balanced("k\($0 % 300)", worker: $0 / 300 % 12)] }
        #expect(leader.see(seconds: 100, balancer) == .byKey)
        #expect(leader.see(seconds: 100, balancer) == .anyNode)
    }

    @Test(arguments: [GeneratedClient.Library.gomemcache, .dalli])
    func aShorterListIsNeverReportedAsFollowed(library: GeneratedClient.Library) {
        var cluster = LearningCluster(
            nodes: 4, [GeneratedClient(library, servers: [0, 1, 2, 3])], rate: 1_000)
        cluster.run(seconds: 90)
        #expect(cluster.report.state == .following)
        cluster.clients = [GeneratedClient(library, servers: [0, 1, 2])]
        for _ in 0..<20 {
            cluster.run(seconds: 1)
            #expect(cluster.report.state != .following)
        }
    }

    @Test func aVariantOfAHashIsFollowed() {
        let client = GeneratedClient(.pylibmc, servers: [0, 1, 2], prefix: "jürgen:")
        var cluster = LearningCluster(nodes: 3, [client], rate: 150)
        cluster.run(seconds: 45)
        #expect(cluster.report.function.text == "oaatsigned-mod-3")
        #expect(cluster.report.state == .following)
    }
}
