// Consistent hashing with bounded loads: load above a node's cap moves clockwise to the next node
// that has spare capacity.
//
// Load above the caps goes first to nodes below their floors, then to nodes below their fair share,
// and last to any node below its cap. This order moves the least load. Nodes that are still below
// their floors then take load from nodes above their fair share.
//
// In each step, pieces that return to their ring owner move first, since they need no override.
// Whole pieces follow, largest first, to keep the number of overrides low. The last piece is cut to
// size. Key ranges cannot be cut here, so instead the best-fitting range of the most loaded node
// moves to the least loaded node for as long as that improves the balance.

import Primitives

extension OverridePlan {
    /// Moves as little load as possible to bring every member's load within `bounds`.
    ///
    /// The amount moved is the total excess above the caps or the total deficit below the floors,
    /// whichever is larger. Load is assumed to be spread evenly within an arc. Key ranges are not
    /// split, so a range whose load exceeds the cap stays where it is. Under `ketama` nothing
    /// moves, because clients compute the owners themselves.
    public mutating func balance(_ bounds: LoadBounds) {
        guard !topology.placement.clientsComputeOwners else { return }
        var accounts = LoadLedger(members: topology.members, loads: loads, bounds)
        guard isDivisible else { return level(&accounts) }
        var held = piecesByOwner()
        for giver in accounts.aboveCap {
            shed(giver, accounts.excess(giver), to: nil, &accounts, &held)
        }
        for receiver in accounts.belowFloor { fill(receiver, &accounts, &held) }
    }

    /// Returns, for each member, the indices of the pieces of the key space assigned to it.
    ///
    /// Pieces whose data the member does not have yet come first, because reassigning them costs
    /// nothing extra. The pieces in each of the two groups are sorted by decreasing load.
    private func piecesByOwner() -> [[Int]] {
        var held = [[Int]](repeating: [], count: topology.members.count)
        for (index, piece) in pieces.enumerated() { held[piece.owner].append(index) }
        return held.map { list in
            list.sorted { one, other in
                let (one, other) = (pieces[one], pieces[other])
                guard one.isMoving == other.isMoving else { return one.isMoving }
                return (one.load, other.mark) > (other.load, one.mark)
            }
        }
    }

    /// Raises `receiver` to its minimum load by taking load from the members that are farthest
    /// above their fair share.
    private mutating func fill(
        _ receiver: Int, _ accounts: inout LoadLedger, _ held: inout [[Int]]
    ) {
        for giver in accounts.bySurplus where giver != receiver {
            let amount = min(accounts.deficit(receiver), accounts.surplus(giver))
            guard amount > 0 else { return }
            shed(giver, amount, to: receiver, &accounts, &held)
        }
    }

    /// Moves `amount` of load from `giver` to `receiver`, or to any member with spare capacity if
    /// `receiver` is nil.
    private mutating func shed(
        _ giver: Int, _ amount: UInt64, to receiver: Int?, _ accounts: inout LoadLedger,
        _ held: inout [[Int]]
    ) {
        var rest = amount
        let own = held[giver]
        for index in own where pieces[index].home != giver && pieces[index].owner == giver {
            let home = pieces[index].home
            guard receiver ?? home == home, receiver != nil || accounts.isFirst(home) else {
                continue
            }
            give(index, to: home, &rest, receiver != nil, &accounts, &held)
        }
        var larger: Int?
        for index in own where pieces[index].owner == giver {
            if pieces[index].load > rest {
                larger = index
            } else {
                giveAll(index, to: receiver, &rest, &accounts, &held)
            }
        }
        if let larger { giveAll(larger, to: receiver, &rest, &accounts, &held) }
    }

    /// Moves up to `rest` units of load from the piece at `index` to `receiver`.
    ///
    /// If `receiver` is nil, the load goes to the next members clockwise that have spare capacity.
    private mutating func giveAll(
        _ index: Int, to receiver: Int?, _ rest: inout UInt64, _ accounts: inout LoadLedger,
        _ held: inout [[Int]]
    ) {
        let giver = pieces[index].owner
        while rest > 0, pieces[index].owner == giver, pieces[index].load > 0 {
            guard let next = receiver ?? nextWithRoom(from: index, accounts) else { return }
            let before = rest
            give(index, to: next, &rest, receiver != nil, &accounts, &held)
            if rest == before { return }
        }
    }

    /// Moves the piece at `index`, or its first part, to `receiver`.
    ///
    /// At most `rest` units of load move. Unless `isChosen` is true, the receiver's spare capacity
    /// limits the amount too.
    private mutating func give(
        _ index: Int, to receiver: Int, _ rest: inout UInt64, _ isChosen: Bool,
        _ accounts: inout LoadLedger, _ held: inout [[Int]]
    ) {
        let room = isChosen ? rest : accounts.room(receiver)
        let amount = min(pieces[index].load, rest, room)
        guard amount > 0 else { return }
        accounts.move(amount, from: pieces[index].owner, to: receiver)
        if amount == pieces[index].load {
            pieces[index].owner = receiver
            held[receiver].append(index)
        } else if let part = pieces[index].cut(amount) {
            pieces.append(part)
            pieces[pieces.count - 1].owner = receiver
            held[receiver].append(pieces.count - 1)
        } else {
            accounts.move(amount, from: receiver, to: pieces[index].owner)
            return
        }
        rest -= amount
    }

    /// Returns the first member clockwise from the piece at `index` that is first in line to
    /// receive more load.
    private func nextWithRoom(from index: Int, _ accounts: LoadLedger) -> Int? {
        guard accounts.hasRoom else { return nil }
        let position = ArcLayout.position(of: pieces[index].mark, topology.ring)
        let start = ring.pointIndex(at: position)
        for step in ring.points.indices {
            let member = ring.points[(start + step) % ring.points.count].member
            if member != pieces[index].owner, accounts.isFirst(member) { return member }
        }
        return nil
    }
}

extension OverridePlan {
    /// Moves ranges one at a time from the most loaded member to the least loaded, for as long as
    /// that improves the balance.
    private mutating func level(_ accounts: inout LoadLedger) {
        // Each member's pieces, sorted by load and then by index.
        var held = [[Int]](repeating: [], count: topology.members.count)
        for index in pieces.indices.sorted(by: { isLighter($0, than: $1) })
        where pieces[index].load > 0 {
            held[pieces[index].owner].append(index)
        }
        // Each iteration reduces the highest load. The loop bound only guarantees termination.
        for _ in pieces.indices {
            guard let (fullest, emptiest) = accounts.extremes else { return }
            // Binary search for the smallest range whose move would leave the receiver at least as
            // loaded as the giver. The best range is that one or the next smaller one.
            let own = held[fullest]
            let after = own.partitioningIndex {
                accounts.isReversed(fullest, emptiest, pieces[$0].load)
            }
            var choices = own[after...].prefix(1).map(\.self)
            if after > 0 {
                let load = pieces[own[after - 1]].load
                choices.append(own[own.partitioningIndex { pieces[$0].load >= load }])
            }
            let peaks = choices.map { accounts.peak(fullest, emptiest, pieces[$0].load) }
            // Of two equally good ranges, choose the one with less load.
            guard let least = peaks.min(), least < accounts.peak(fullest, emptiest, 0),
                let choice = peaks.lastIndex(of: least)
            else { return }
            let best = choices[choice]
            accounts.move(pieces[best].load, from: fullest, to: emptiest)
            pieces[best].owner = emptiest
            held[fullest].remove(at: own.partitioningIndex { !isLighter($0, than: best) })
            let place = held[emptiest].partitioningIndex { !isLighter($0, than: best) }
            held[emptiest].insert(best, at: place)
        }
    }

    private func isLighter(_ one: Int, than other: Int) -> Bool {
        (pieces[one].load, one) < (pieces[other].load, other)
    }
}

extension OverridePlan.Piece {
    /// True if the piece's planned owner is not the member that has its data.
    fileprivate var isMoving: Bool { origin != owner }

    /// Splits the piece and returns its first part, which takes `amount` of the load.
    ///
    /// Returns nil if the piece is too short to split.
    fileprivate mutating func cut(_ amount: UInt64) -> OverridePlan.Piece? {
        let whole = length
        // Round up, so that the remainder does not keep too much load.
        let part = (whole * UInt128(amount) + UInt128(load) - 1) / UInt128(load)
        guard part > 0, part < whole else { return nil }
        var first = self
        first.mark = .position(start &+ UInt64(truncatingIfNeeded: part))
        first.load = amount
        first.isBase = false
        start = start &+ UInt64(truncatingIfNeeded: part)
        load -= amount
        return first
    }
}
