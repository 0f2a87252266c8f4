// Chooses backup nodes. The choice depends only on the table, so every node makes the same one.
import Primitives

/// The backup node of each owner, while the choice is being made.
struct BackupChoice {
    /// The members that may own keys, in member order.
    let owners: [Member]
    /// The index in `owners` of each owner's backup node.
    private(set) var nodes: [Int?]
    /// The number of owners that each one backs up.
    private var loads: [Int]

    /// Starts from the backups whose nodes are both among `members`.
    init(_ members: [Member], keeping backups: [Backup]) {
        owners = members.filter { $0.weight > 0 }
        nodes = owners.map { _ in nil }
        loads = owners.map { _ in 0 }
        let places = ArcLayout.indices(of: owners)
        for backup in backups {
            guard let owner = places[backup.owner], let node = places[backup.node] else { continue }
            assign(node, to: owner)
        }
    }

    /// Gives a backup node to each owner that has none.
    mutating func complete() {
        for owner in owners.indices where nodes[owner] == nil {
            if let node = best(for: owner) { assign(node, to: owner) }
        }
    }

    /// Moves each backup that would be in another zone, or on a node with less to back up.
    mutating func improve() {
        for owner in owners.indices {
            guard let present = nodes[owner], let node = best(for: owner) else { continue }
            let (old, new) = (cost(present, for: owner), cost(node, for: owner))
            if (new.zone, new.load + 1) < old { assign(node, to: owner) }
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
        if let former = nodes[owner] { loads[former] -= 1 }
        nodes[owner] = node
        loads[node] += 1
    }

    private func cost(_ node: Int, for owner: Int) -> (zone: Int, load: Int) {
        (owners[node].zone == owners[owner].zone ? 1 : 0, loads[node])
    }

    /// Returns the best node other than the present one; of equal ones, the owner's next neighbour.
    private func best(for owner: Int) -> Int? {
        (1..<owners.count).map { (owner + $0) % owners.count }
            .filter { $0 != nodes[owner] && !owners[$0].isNear }
            .min { cost($0, for: owner) < cost($1, for: owner) }
    }
}
