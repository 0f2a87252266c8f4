// A drill: prefixes are flushed while a guest has copies of their keys, or is fetching them.
import Primitives
import Routing

extension WholeCluster {
    /// The delay of an owner's messages, which outlasts a flush but not the guest's patience.
    private static let messageDelay: Int64 = 250_000_000

    /// Flushes some keys, and checks the guest's memory at once and after the delayed messages.
    mutating func drillFlushes(of guest: ClusterNode) throws(Finding) {
        areClientsHeld = true
        defer { areClientsHeld = false }
        for _ in 0..<3 {
            guard let leader, let (fetched, owner) = drawOwnedKey() else { return }
            let held = keys.indices.filter { $0 != fetched }.shuffled(using: &choices).prefix(3)
            for key in held + [fetched] {
                _ = try carryOut(.set, key, at: leader, seconds: 0, patience: Self.outagePatience)
            }
            for key in held { _ = try isCopied(key, to: guest.index) }
            if choices.chance(permille: 500) {
                delayMessages(from: nil, to: guest, onLeaseLinks: true)
            } else {
                _ = try carryOut(.gets, fetched, at: guest.index, patience: Self.outagePatience)
                delayMessages(from: owner, to: guest, onLeaseLinks: false)
                let read = make(.gets, fetched, ClusterClient.driller)
                sendAsDriller(read, over: try connectDriller(to: guest.index))
                try run(until: world.now + 20_000_000)
            }
            for key in [fetched] + held { try flush("key-\(key)", at: leader) }
            let end = world.now + Self.drillPatience
            while !steward.flushes.isEmpty, world.now < end {
                try run(until: world.now + 2_000_000)
            }
            try judgeNearCopies(on: guest)
            try run(until: world.now + 2 * Self.messageDelay)
            try judgeNearCopies(on: guest)
        }
    }

    /// Delays what one owner, or every owner, sends on a guest's lease links or on its other links.
    private func delayMessages(from owner: Int?, to guest: ClusterNode, onLeaseLinks: Bool) {
        for loop in guest.process?.loops ?? [] {
            for link in loop.links
            where loop.router.isLeaseLink(link.number) == onLeaseLinks
                && link.receiver == owner ?? link.receiver
            {
                link.lastReturn = max(link.lastReturn, world.now + Self.messageDelay)
            }
        }
    }
}
