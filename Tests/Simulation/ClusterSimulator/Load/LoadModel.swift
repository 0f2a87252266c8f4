// Computes how evenly skewed traffic loads a cluster's nodes. The result is calculated from the
// placement and copy rules, without simulation.

import Glibc
import HotKeys
public import Placement
import Primitives

/// A model with Zipf-distributed keys, in which every node receives the same number of requests.
public struct LoadModel: Sendable {
    /// The number of nodes that serve a key.
    public enum Copies: Equatable, Sendable {
        /// Only the owner serves the key.
        case none
        /// This many nodes, including the owner, serve a hot key.
        case fixed(Int)
        /// The promotion policy chooses the number.
        case adaptive
    }

    /// The default number of keys in the model.
    public static let keyCount = 1_000_000
    /// Requests per second per node, needed because the policy's thresholds are rates.
    public static let ratePerNode = 50_000.0

    private let topology: Topology
    private let table: RoutingTable
    private let policy: PromotionPolicy
    private let keys: Int

    /// Creates a cluster of nodes of equal weight.
    ///
    /// - Parameters:
    ///   - nodes: The number of nodes.
    ///   - ring: The ring's number, which varies the node names and thus their ring positions.
    ///   - isBalanced: True if overrides bring every share of the ring within 5% of the mean.
    ///   - keys: The number of keys.
    /// - Throws: ``PlacementError`` if no ring can be built with this number of nodes.
    public init(
        nodes: Int, ring: Int, isBalanced: Bool, keys: Int = keyCount
    ) throws(PlacementError) {
        var members: [Member] = []
        for number in 0..<nodes {
            members.append(
                Member(
                    name: "ring-\(ring)-node-\(number)", bootID: 1, weight: 1, zone: "",
                    client: NodeAddress(host: "h\(number)", port: 1),
                    peer: NodeAddress(host: "h\(number)", port: 2)))
        }
        let founded = try Topology(founding: members)
        var plan = try OverridePlan(founded)
        plan.balance(.even)
        topology = isBalanced ? try founded.changing(overrides: plan.overrides) : founded
        table = try RoutingTable(topology, for: members[0].id)
        policy = PromotionPolicy(PromotionSettings(nodes: nodes))
        self.keys = keys
    }

    /// The number of nodes.
    public var nodes: Int { topology.members.count }

    /// Computes the load that each node answers from its own memory, as a multiple of the mean.
    ///
    /// A holder answers its own clients, and other nodes spread their requests evenly over all
    /// holders, so each holder gets an equal share.
    ///
    /// - Parameters:
    ///   - exponent: The Zipf exponent; 0 gives a uniform distribution.
    ///   - copies: The number of nodes that serve a hot key.
    /// - Returns: The load of each node, and the number of keys that had copies.
    public func loads(exponent: Double, _ copies: Copies) -> (loads: [Double], hotKeys: Int) {
        var (sum, weights) = (0.0, [Double]())
        weights.reserveCapacity(keys)
        for rank in 1...keys {
            let weight = pow(Double(rank), -exponent)
            weights.append(weight)
            sum += weight
        }
        var loads = [Double](repeating: 0, count: nodes)
        var hot = [Int](repeating: 0, count: nodes)
        // The number of keys that each node tracks individually: its hot keys and copies.
        var listed = [Int](repeating: 0, count: nodes)
        for rank in 1...keys {
            let share = weights[rank - 1] / sum
            let key = Array("key:\(rank)".utf8)
            let hash = KeyHash(of: key.span.bytes)
            let owner = Int(table.route(key.span.bytes, hash).owner)
            let isRoom =
                hot[owner] < trackedKeys && listed[owner] < HotKeyDetector.listCapacity
            let count = serving(key, hash, share, copies, isRoom: isRoom)
            if count > 1 { hot[owner] += 1 }
            // Choosing holders costs time per node, so skip it for keys without copies.
            let others =
                count > 1
                ? Rendezvous.holders(of: hash, count: count - 1, in: topology, owner: owner) : []
            let part = share * Double(nodes) / Double(others.count + 1)
            loads[owner] += part
            for holder in others { loads[holder] += part }
            for node in [owner] + others where count > 1 { listed[node] += 1 }
        }
        return (loads, hot.reduce(0, +))
    }

    private var trackedKeys: Int { policy.settings.trackedKeys }

    /// Returns the number of nodes that serve a key, the owner included.
    private func serving(
        _ key: [UInt8], _ hash: KeyHash, _ share: Double, _ copies: Copies, isRoom: Bool
    ) -> Int {
        var rates = KeyCounts()
        rates.reads = share * Self.ratePerNode * Double(nodes)
        let seen = HotKeyWindow.Key(
            hash: hash.value, key: key, rates: rates, share: share, byteShare: share, firstSeen: 0)
        let isHot =
            policy.heat(of: seen) >= policy.settings.promoteHeat
            && rates.operations >= policy.settings.promoteOperationsPerSecond && isRoom
        guard isHot else { return 1 }
        switch copies {
        case .none: return 1
        case .fixed(let count): return min(count, nodes)
        case .adaptive: return policy.copies(for: seen)
        }
    }
}
