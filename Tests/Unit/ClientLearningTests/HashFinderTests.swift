import FoundationEssentials
import HashingClients
import Placement
import Primitives
import Testing

@testable import ClientLearning

@Suite struct HashFinderTests {
    /// Returns the different keys among `count` requests of each client that reach a node.
    private func keys(_ clients: [GeneratedClient], each count: Int) -> [SampledKey] {
        var random = SeededGenerator(seed: 3)
        let keys = clients.flatMap { client in
            (0..<count).compactMap { number -> SampledKey? in
                let key = client.key(number)
                guard let node = client.server(for: key, &random), node >= 0 else { return nil }
                return SampledKey(key, at: LearningCluster.id(node))
            }
        }
        return keys.shuffled(using: &random)
    }

    private func learned(_ keys: [SampledKey]) -> PositionFunction {
        var names: [NodeID: [String]] = [:]
        for node in 0..<20 {
            names[LearningCluster.id(node)] = [GeneratedClient.name(of: node), "other\(node):1"]
        }
        return HashFinder.function(explaining: keys, names: names)
    }

    private func view(_ nodes: Int) -> ClusterView {
        ClusterView(owners: (0..<nodes).map { ClusterView.Owner(LearningCluster.id($0)) })
    }

    /// The recordings have only 200 keys each, which must be enough for every rule but a ring's.
    @Test func recordedClientsAreRecognized() throws {
        let file = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .appending(path: "PlacementTests/Golden/clients.txt")
        let lines = try Data(contentsOf: file).withUnsafeBytes { Array($0) }.split(separator: 10)
        var (rings, recognizedRings) = (0, 0)
        for line in lines where line.first != UInt8(ascii: "#") {
            let words = line.split(separator: 32).map { $0.split(separator: UInt8(ascii: "=")) }
            let text = String(decoding: line.split(separator: 32)[1], as: UTF8.self)
            var rule = try PositionFunction(text: text).rules[0]
            var names: [NodeID: [String]] = [:]
            if case .rendezvous(let list) = rule.reduction {
                for (index, name) in list.enumerated() {
                    names[NodeID(UInt64(index))] = ["a:1", name]
                }
                rule.reduction = .rendezvous(list.sorted())
            }
            let keys = words.dropFirst(3).map {
                SampledKey(
                    Array($0[0]), at: NodeID(UInt64(String(decoding: $0[1], as: UTF8.self)) ?? 0))
            }
            let found = HashFinder.function(explaining: keys, names: names)
            if rule.isRingLike {
                rings += 1
                recognizedRings += found.rules.count
                #expect(found.rules == [rule] || found == .xxh3, "\(text): \(found.text)")
            } else if rule.hash.plain == .java || rule.hash.plain == .javaAbs {
                // The two differ only in the order of the buckets if the modulus is a power of two.
                #expect(
                    FunctionFit(found, keys).isExplained.trueShare == 1, "\(text): \(found.text)")
            } else {
                #expect(found.rules == [rule], "\(text): \(found.text)")
            }
        }
        #expect(recognizedRings * 2 > rings)
    }

    @Test(arguments: [GeneratedClient.Library.dalli, .sessions, .ketama, .pecl])
    func ringsReach98PercentFrom8192KeysPerNode(library: GeneratedClient.Library) {
        let all = keys([GeneratedClient(library, servers: [2, 0, 1])], each: 3 * 8_192 + 2_000)
        let known = Array(all.dropFirst(2_000))
        let proposal = FollowProposal(learned(known), known, view(3))
        let right = all.prefix(2_000).count { key in
            let hash = KeyHash(of: key.bytes.span.bytes)
            let position = proposal.function.position(of: key.bytes.span.bytes, hash)
            return proposal.homes.home(at: position) == key.member
        }
        #expect(proposal.function.rules == [GeneratedClient(library, servers: [0]).rule])
        #expect(right >= 1_960)
    }

    @Test(arguments: [
        (GeneratedClient.Library.gomemcache, 30), (.pylibmc, 30), (.django, 30), (.dalli, 300),
        (.pecl, 300),
    ])
    func fewKeysAreEnough(library: GeneratedClient.Library, count: Int) {
        let client = GeneratedClient(library, servers: [0, 1, 2])
        #expect(learned(keys([client], each: count)).rules == [client.rule])
    }

    @Test(arguments: 1...12)
    func fewKeysOfSomeMembersGiveNoMultipleOfTheList(step: Int) {
        let client = GeneratedClient(.gomemcache, servers: [0, 1, -1, 2, -2], prefix: "k\(step):")
        #expect(learned(keys([client], each: 100 * step)).rules == [client.rule])
    }

    @Test func eachApplicationOfAFleetGetsItsRule() {
        let fleet = [GeneratedClient.Library.django, .dalli, .sessions].map {
            GeneratedClient($0, servers: [0, 1, 2])
        }
        let other = GeneratedClient(.anyNode, servers: [0, 1, 2], prefix: "near/")
        let found = learned(keys(fleet + [other], each: 1_000))
        for client in fleet {
            let key = client.key(7)
            let rule = found.bucket(of: key.span.bytes).map { found.rules[$0.rule] }
            #expect(rule?.hash == client.rule.hash && rule?.reduction == client.rule.reduction)
            #expect(rule?.skip == client.rule.skip)
        }
        let key = other.key(7)
        #expect(found.rules.count == 3 && found.bucket(of: key.span.bytes) == nil, "\(found.text)")
    }

    /// Each worker keeps one connection, as it does through a balancer, and has keys of its own.
    @Test(arguments: [100, 300])
    func workersThatEachAskOneNodeGiveNoRing(count: Int) {
        let patterns: [(Int, Int) -> String] = [
            { "app\($0):\($1)" }, { "memtier-\($0 * count + $1)" },
            { (worker: Int, number: Int) in "user:\(number / 4 * 3 + worker):f\(number % 4)" },
        ]
        for pattern in patterns {
            let keys = (0..<3 * count).map { number in
                let key = Array(pattern(number % 3, number / 3).utf8)
                return SampledKey(key, at: LearningCluster.id(number % 3))
            }
            let rings = learned(keys).rules.filter { $0.reduction == .ring }
            #expect(rings.isEmpty, "\(pattern(1, 17))")
        }
    }

    @Test(arguments: [ClientHash.fnv1a32, .fnv1a64])
    func aRingOfFNVIsFoundAmongSerialNumbers(hash: ClientHash) {
        var random = SeededGenerator(seed: 5)
        let points = (0..<480).map { _ in random.next() >> 32 }.sorted()
        let owners = points.map { _ in Int.random(in: 0..<3, using: &random) }
        let keys = (0..<1_000).map { _ in
            let key = Array("user:\(Int.random(in: 0..<1_000_000, using: &random))".utf8)
            let position = hash.value(of: key.span.bytes)
            let point = points.firstIndex { $0 >= position } ?? 0
            return SampledKey(key, at: LearningCluster.id(owners[point]))
        }
        #expect(learned(keys).rules == [ClientRule(hash, .ring)])
    }

    @Test func aSmallApplicationIsFoundBesideOneWithManyPrefixes() {
        let large = (0..<12).map {
            GeneratedClient(.gomemcache, servers: [0, 1, 2], prefix: "t\($0):")
        }
        let small = GeneratedClient(.gomemcache, servers: [1, 2, 0], prefix: "shop:")
        let found = learned(keys(large + [small], each: 100))
        #expect(found.text == "crc32-mod-3,prefix=shop:;crc32-mod-3")
    }

    @Test func strayKeysDoNotNarrowARuleToAPrefix() {
        let strays = keys(
            [GeneratedClient(.anyNode, servers: [0, 1, 2], prefix: "ping")], each: 20)
        let client = GeneratedClient(.gomemcache, servers: [0, 1, 2])
        #expect(learned(strays + keys([client], each: 1_000)).text == "crc32-mod-3")
    }

    @Test(arguments: [GeneratedClient.Library.django, .pylibmc, .gomemcache, .dskit, .dalli, .pecl])
    func otherServersInTheListAreNoticed(library: GeneratedClient.Library) {
        for servers in [[-1, 0, -2], [0, 1, -1, -2]] {
            let client = GeneratedClient(library, servers: servers)
            let arrived = keys([client], each: 2_000)
            let proposal = FollowProposal(learned(arrived), arrived, view(5))
            #expect(proposal.listsOtherServers, "\(servers): \(proposal.function)")
            guard library != .django else { continue }
            #expect(proposal.function.rules == [client.rule])
            let homeless = proposal.homes.stretches.count { $0.member == nil }
            #expect(homeless == (client.rule.isRingLike ? 0 : 2))
        }
        let whole = keys([GeneratedClient(library, servers: [0, 1])], each: 1_000)
        #expect(!FollowProposal(learned(whole), whole, view(5)).listsOtherServers)
    }

    /// A shorter list fits nearly as well, and a proposal that alternates with it is never adopted.
    @Test(arguments: [GeneratedClient.Library.pylibmc, .gomemcache, .dskit], [5, 8, 16, 20])
    func oneNodeShowsTheLengthOfTheList(library: GeneratedClient.Library, length: Int) {
        let client = GeneratedClient(library, servers: (0..<length).map { $0 == 3 ? 0 : -1 - $0 })
        let arrived = keys([client], each: 500 * length)
        #expect(learned(arrived).rules == [client.rule])
        let strays = (0..<50).map { SampledKey(client.key(500 * length + $0), at: NodeID(0)) }
        #expect(learned(arrived + strays).rules == [client.rule])
    }

    /// Regular keys fill the buckets of weak and of linear hashes unevenly, whoever sends them.
    @Test(arguments: [40, 256, 1_110, 1_250])
    func regularKeysAtOneNodeGiveNoRule(count: Int) {
        let patterns: [(Int) -> String] = [
            { "key:\($0)" }, { "\($0 * 3)" }, { "user:\($0):post:\($0)" }, { "k\(1_000 + $0):x" },
            { "item-\(String($0 * 16, radix: 16))" }, { "t_\($0 % 10)_\($0 / 10)00" },
            { "b" + String($0, radix: 2) }, { "user:\($0):next:\($0 + 1)" },
        ]
        for pattern in patterns {
            let keys = (0..<count).map { SampledKey(Array(pattern($0).utf8), at: NodeID(0)) }
            #expect(learned(keys) == .xxh3, "\(pattern(17))")
        }
    }

    /// Each of these sets leaves buckets of some modulus empty.
    @Test func coincidencesAtOneNodeGiveNoRule() {
        func padding(_ count: Int) -> String { String(repeating: "x", count: count) }
        let sets: [[String]] = [
            (1_000..<1_728).map { "u:\($0):p\(padding(17)):\($0)" },
            (1_000..<1_134).map { "k:\($0)\(padding(4))" },
            (777..<1_076).map { "s\($0 * 5)\(padding(11))" },
            (777..<993).map { "a_\($0 % 10)_\(padding(19))\($0 / 10)" },
        ]
        for set in sets {
            #expect(learned(set.map { SampledKey(Array($0.utf8), at: NodeID(0)) }) == .xxh3)
        }
    }

    @Test(arguments: [0, 1, 15, 100, 2_000])
    func clientsThatAskAnyNodeGiveNoRule(count: Int) {
        let client = GeneratedClient(.anyNode, servers: [0, 1, 2])
        #expect(learned(keys([client], each: count)) == .xxh3)
    }
}
