// Situations in which a cluster must follow its clients, or must not.
import ClientLearning
import Placement
import Primitives

/// A story about clients and a cluster, with its expected outcome.
public enum LearningScenario: CaseIterable, Sendable {
    /// Clients list all nodes. One node goes down for a minute, and clients fail over.
    case outage
    /// The same, but the node stays down for a quarter of an hour.
    case longOutage
    /// Clients ask any node.
    case anyNode
    /// Clients list one node, or too few of them to hold the keys.
    case shortList
    /// The nodes take the places of memcached servers in the list, one at a time.
    case replacement
    /// Clients add a node to their list.
    case longerList
    /// Three applications with different libraries share the cluster.
    case mixedFleet

    /// An expectation that was not met.
    public struct Failure: Error, Sendable {
        /// The expectation.
        public var property: String
        /// The state that was seen instead.
        public var detail: String
        /// The time of the failure.
        public var seconds: Int
    }

    /// Runs the scenario with clients that the seed chooses, and returns a digest of its end.
    ///
    /// - Throws: ``Failure`` for the first expectation that is not met.
    @discardableResult
    public func run(nodes: Int, seed: UInt64) throws(Failure) -> UInt64 {
        var story = Story(nodes: max(3, nodes), seed: seed)
        switch self {
        case .outage: try story.outage(seconds: 60)
        case .longOutage: try story.outage(seconds: 900)
        case .anyNode: try story.staysPut(.anyNode, listing: story.nodes)
        case .shortList:
            try story.staysPut(story.library, listing: story.nodes >= 5 && seed & 8 == 0 ? 2 : 1)
        case .replacement: try story.replacement()
        case .longerList: try story.longerList()
        case .mixedFleet: try story.mixedFleet()
        }
        let end =
            ClientMessage.report(story.cluster.report).protobuf + story.cluster.view.homes.protobuf
        return KeyHash(of: end.span.bytes).value
    }
}

/// One run of a scenario.
private struct Story {
    typealias Failure = LearningScenario.Failure

    let nodes: Int
    var library: GeneratedClient.Library
    var cluster: LearningCluster
    private let keyCount: Int
    private let isSkewed: Bool
    /// The nodes in the order in which clients list them.
    private let order: [Int]

    init(nodes: Int, seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        self.nodes = nodes
        library =
            GeneratedClient.Library.allCases.dropLast().randomElement(using: &random) ?? .dalli
        keyCount = ([400, 3_000, 1_000_000].randomElement(using: &random) ?? 0) * nodes
        isSkewed = Bool.random(using: &random)
        order = Array(0..<nodes).shuffled(using: &random)
        cluster = LearningCluster(nodes: nodes, [], rate: 200 * nodes, seed: seed)
    }

    private func client(_ library: GeneratedClient.Library, _ servers: [Int]) -> GeneratedClient {
        var client = GeneratedClient(library, servers: servers, keyCount: keyCount)
        client.isSkewed = isSkewed
        return client
    }

    private func check(_ holds: Bool, _ property: String, _ seen: Double) throws(Failure) {
        guard !holds else { return }
        let clients = cluster.clients.map { "\($0.library) \($0.servers)" }
        let detail =
            "\(seen) with \(clients), \(keyCount) keys"
            + "\(isSkewed ? ", skewed" : ""); the table has \(cluster.view.function.text), and the"
            + " leader says \(cluster.report.state) for \(cluster.report.function.text)"
        throw Failure(property: property, detail: detail, seconds: cluster.seconds)
    }

    private mutating func expectOneHop(after seconds: Int = 70) throws(Failure) {
        cluster.run(seconds: seconds)
        let forwarded = cluster.run(seconds: 5)
        try check(forwarded < 0.05, "under 5 % of the requests are forwarded", forwarded)
    }

    /// Lets time pass with little traffic.
    private mutating func idle(seconds: Int) {
        let rate = cluster.rate
        cluster.rate = 10 * nodes
        cluster.run(seconds: seconds)
        cluster.rate = rate
    }

    mutating func outage(seconds: Int) throws(Failure) {
        cluster.clients = [client(library, order)]
        try expectOneHop()
        (cluster.down, cluster.clients[0].down) = (1, 1)
        idle(seconds: seconds - 60)
        // Clients go on avoiding the node for a minute after it is back.
        for phase in 0..<3 {
            cluster.run(seconds: phase < 2 ? 60 : 30)
            let share = cluster.homeShare(of: 1)
            try check(share >= 0.85, "a node keeps its homes through an outage", share)
            if phase == 0 { cluster.down = nil } else { cluster.clients[0].down = nil }
        }
        try check(cluster.crossings == 1, "one crossing is enough", Double(cluster.crossings))
    }

    mutating func staysPut(_ library: GeneratedClient.Library, listing count: Int) throws(Failure) {
        cluster.clients = [client(library, Array(order.prefix(count)))]
        cluster.run(seconds: 70)
        try check(cluster.adoptions == 0, "such clients move no key", Double(cluster.adoptions))
    }

    mutating func replacement() throws(Failure) {
        // Java's hash is too weak to show the list while only one node is in it.
        if library == .spymemcached { library = .pylibmc }
        var servers = (1...nodes).map { -$0 }
        for node in 0..<3 {
            servers[order[node]] = node
            if node > 0 { idle(seconds: 530) }
            cluster.clients = [client(library, servers)]
            try expectOneHop(after: 100)
        }
    }

    mutating func longerList() throws(Failure) {
        cluster.clients = [client(library, Array(order.dropLast()))]
        cluster.run(seconds: 40)
        idle(seconds: 600)
        cluster.clients = [client(library, order)]
        try expectOneHop(after: 100)
    }

    mutating func mixedFleet() throws(Failure) {
        cluster.clients = [.django, .dalli, .sessions].map { client($0, order) }
        cluster.rate *= 2
        try expectOneHop()
    }
}
