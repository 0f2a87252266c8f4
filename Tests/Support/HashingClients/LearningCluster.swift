// Runs the shipping sampler, learner and policy in a model of a cluster, a second at a time.
//
// The model has no items and no consensus: a proposal takes effect at once, and a crossing takes a
// few seconds.
public import ClientLearning
import Placement
public import Primitives

/// A cluster that learns from generated clients.
public struct LearningCluster {
    private static let crossingSeconds = 5

    /// The clients, which send equally many requests.
    public var clients: [GeneratedClient]
    /// The number of requests per second from all clients together.
    public var rate: Int
    /// The node that is down, if any; it comes back as a new process.
    public var down: Int? {
        didSet { if let oldValue { members[oldValue].bootID += 1 } }
    }
    /// The function, the homes and the operator's settings.
    public var view: ClusterView
    /// The seconds since the start.
    public private(set) var seconds = 0
    /// The numbers of adopted proposals, and of those among them that changed the function.
    public private(set) var (adoptions, crossings) = (0, 0)
    /// The leader's last report.
    public private(set) var report = ClientReport()

    private var members: [Member]
    private var samplers: [KeySampler]
    private var observer: ClientObserver
    private var history: ClusterHistory
    private var crossing: (from: PositionFunction, homes: ClientHomes, end: Int)?
    private var random: SeededGenerator

    /// Creates a cluster of `nodes` that follows nothing yet.
    public init(nodes: Int, _ clients: [GeneratedClient], rate: Int, seed: UInt64 = 1) {
        (self.clients, self.rate) = (clients, rate)
        members = (0..<nodes).map { node in
            let address = NodeAddress(host: "cache\(node)", port: 11_211)
            return Member(name: "n\(node)", id: Self.id(node), client: address, peer: address)
        }
        view = ClusterView(owners: [])
        samplers = (0..<nodes).map { KeySampler(seed: seed &+ UInt64($0)) }
        observer = ClientObserver(FollowTimes(), seed: seed)
        history = ClusterHistory(FollowTimes())
        random = SeededGenerator(seed: seed)
    }

    /// Returns the ID of a node.
    public static func id(_ node: Int) -> NodeID { NodeID(UInt64(node)) }

    /// Runs for a while, and returns the share of that time's requests that were forwarded.
    @discardableResult
    public mutating func run(seconds: Int) -> Double {
        var (arrived, forwarded) = (0, 0)
        for _ in 0..<seconds {
            let samples = serve()
            for (_, sample) in samples {
                arrived += sample.keyRate
                forwarded += sample.forwardedRate
            }
            learn(from: samples)
        }
        return Double(forwarded) / Double(max(1, arrived))
    }

    /// Returns the share of the keys that clients send to `node` whose home it is.
    public mutating func homeShare(of node: Int) -> Double {
        var client = clients[0]
        client.down = nil
        let keys = (0..<min(client.keyCount, 2_000)).map(client.key)
            .filter { client.server(for: $0, &random) == node }
        let atHome = keys.count { Self.home(of: $0, view.function, view.homes) == Self.id(node) }
        return Double(atHome) / Double(max(1, keys.count))
    }

    private static func home(
        of key: [UInt8], _ function: PositionFunction, _ homes: ClientHomes
    ) -> NodeID? {
        homes.home(at: function.position(of: key.span.bytes, KeyHash(of: key.span.bytes)))
    }

    private mutating func serve() -> [(member: NodeID, sample: ClientSample)] {
        let running = members.indices.filter { $0 != down }
        var counts = members.map { _ in (keys: 0, forwarded: 0) }
        for number in 0..<rate {
            let key = clients[number % clients.count].nextKey(&random)
            guard let node = clients[number % clients.count].server(for: key, &random), node >= 0,
                node != down
            else { continue }
            let home = Self.home(
                of: key, crossing?.from ?? view.function, crossing?.homes ?? view.homes)
            let owner =
                home.flatMap { Int($0.value) == down ? nil : Int($0.value) }
                ?? running[Int(KeyHash(of: key.span.bytes).value % UInt64(running.count))]
            counts[node].keys += 1
            offer(key, at: node, isFromPeer: false)
            guard owner != node else { continue }
            counts[node].forwarded += 1
            offer(key, at: owner, isFromPeer: true)
        }
        return running.map { node in
            let keys = samplers[node].endPeriod(nextQuota: report.quota)
            let sample = ClientSample(
                keys: keys.unpacked, connections: keys.connections,
                keyRate: counts[node].keys,
                forwardedRate: counts[node].forwarded,
                names: ["10.0.0.\(node):11211", "localhost:11211", GeneratedClient.name(of: node)])
            return (Self.id(node), sample)
        }
    }

    private mutating func offer(_ key: [UInt8], at node: Int, isFromPeer: Bool) {
        guard samplers[node].passes(1), samplers[node].nextPick(among: 1) != nil else { return }
        key.withUnsafeBytes { samplers[node].record($0, isFromPeer: isFromPeer) }
    }

    private mutating func learn(from samples: [(member: NodeID, sample: ClientSample)]) {
        seconds += 1
        let now = Instant(nanoseconds: Int64(seconds) * 1_000_000_000)
        if crossing?.end == seconds { crossing = nil }
        let running = members.indices.filter { $0 != down }.map { members[$0] }
        history.record(running, crossing?.from ?? view.function, at: now)
        var current = view
        current.owners = running.map { ClusterView.Owner($0.id) }
        if crossing != nil { current.obstacle = .crossing }
        history.complete(&current, at: now)
        let outcome = observer.step(samples, current, at: now)
        report = outcome.report
        view.routing = outcome.routing ?? view.routing
        guard let proposal = outcome.adoption else { return }
        adoptions += 1
        if proposal.function != view.function {
            crossings += 1
            crossing = (view.function, view.homes, seconds + Self.crossingSeconds)
        }
        (view.function, view.homes) = (proposal.function, proposal.homes)
    }
}
