// Chooses backup nodes. The choice depends only on the table, so every node makes the same one.
import Primitives

/// The backup node of each owner, while the choice is being made.
struct BackupChoice {
    /// The members that may own keys, in member order.
    let owners: [Member]
    /// The index in `owners` of each owner's backup node.
    private(set) var nodes: [Int?]
    /// The total weight of the owners that each one backs up.
    private var loads: [Int]
    /// The members that are giving up their keys.
    private let leaving: [NodeID]
    /// False for the choice of 0.3.0, which considers neither addresses nor weights.
    private let hasRoles: Bool

    /// Starts from the backups whose nodes are both members of `table`.
    init(_ table: Topology, keeping backups: [Backup]) {
        owners = table.members.filter { $0.weight > 0 }
        leaving = table.leavingMembers
        hasRoles = table.hasBackupRoles
        nodes = owners.map { _ in nil }
        loads = owners.map { _ in 0 }
        let places = ArcLayout.indices(of: owners)
        for backup in backups {
            guard let owner = places[backup.owner], let node = places[backup.node] else { continue }
            assign(node, to: owner)
        }
    }

    /// Returns the backup node of an owner.
    func node(of id: NodeID) -> NodeID? {
        owners.firstIndex { $0.id == id }.flatMap { nodes[$0] }.map { owners[$0].id }
    }

    /// Returns true if nothing differs that a choice depends on.
    func hasSameInputs(as other: BackupChoice) -> Bool {
        leaving == other.leaving
            && owners.elementsEqual(other.owners) {
                ($0.id, $0.weight, $0.zone, $0.peer.host) == (
                    $1.id, $1.weight, $1.zone, $1.peer.host
                )
            }
    }

    /// Gives a backup node to each owner that has none.
    mutating func complete() {
        for owner in owners.indices where nodes[owner] == nil {
            if let node = best(for: owner) { assign(node, to: owner) }
        }
    }

    /// Moves each backup that would be safer elsewhere, or on a node with less to back up.
    mutating func improve() {
        for owner in owners.indices {
            guard let present = nodes[owner], let node = best(for: owner) else { continue }
            if cost(node, for: owner) < cost(present, for: owner) { assign(node, to: owner) }
        }
    }

    /// Gives an owner another backup node, or returns false if there is none.
    mutating func replaceNode(of id: NodeID) -> Bool {
        guard let owner = owners.firstIndex(where: { $0.id == id }), let node = best(for: owner)
        else { return false }
        assign(node, to: owner)
        return true
    }

    private mutating func assign(_ node: Int, to owner: Int) {
        if let former = nodes[owner] { loads[former] -= weight(owner) }
        nodes[owner] = node
        loads[node] += weight(owner)
    }

    /// Returns a member's weight, which stands for its memory.
    private func weight(_ index: Int) -> Int { hasRoles ? owners[index].weight : 1 }

    /// Returns the risk of a backup on a node, and the node's load for each unit of its weight.
    private func cost(_ node: Int, for owner: Int) -> (risk: Int, load: Int) {
        var risk = owners[node].zone == owners[owner].zone ? 2 : 0
        if hasRoles, owners[node].peer.host == owners[owner].peer.host { risk += 1 }
        if leaving.contains(owners[node].id) { risk += 4 }
        let load = loads[node] + (nodes[owner] == node ? 0 : weight(owner))
        return (risk, load * 10_000 / weight(node))
    }

    /// Returns the best node other than the present one; of equal ones, the owner's next neighbour.
    private func best(for owner: Int) -> Int? {
        (1..<owners.count).map { (owner + $0) % owners.count }
            .filter { $0 != nodes[owner] && !owners[$0].isNear }
            .min { cost($0, for: owner) < cost($1, for: owner) }
    }
}
