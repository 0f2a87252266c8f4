// A move deletes every item on its target that it cannot verify, so a wrong address could empty a
// cache that is in use. These checks run before anything is changed.
import Console
import MigrationRules
import ToolClient

extension Migration {
    /// Throws if an address stands for several servers, except for the nodes of a Kiln cluster.
    func checkForGroups() throws(MigrationError) {
        for server in memcached.servers + (cluster.hasMembers ? [] : kiln.servers) {
            try server.checkIsOneServer(of: memcached.servers.count)
        }
    }

    /// Throws if two entries of `--from` lead to one process, whose counters would count twice.
    func checkForAliases() throws(MigrationError) {
        var seen: [(server: Server, port: Int, clientPorts: Set<Int>)] = []
        for server in memcached.servers {
            guard let port = server.link.localPort else { continue }
            let addresses = try server.ask("stats conns").values.filter {
                $0.key.hasSuffix(":addr")
            }
            let ports = Set(
                addresses.values.compactMap { Int($0.split(separator: ":").last ?? "") })
            let alias = seen.first {
                $0.port != port && ports.contains($0.port) && $0.clientPorts.contains(port)
                    && $0.server.statistics.sum("pid") == server.statistics.sum("pid")
            }
            if let alias {
                throw .unsuitable(
                    server: server.name,
                    reason: "is the same server as \(printable(alias.server.name)): list it once")
            }
            seen.append((server, port, ports))
        }
    }

    /// Throws if the target holds items although no earlier run had the same addresses.
    func checkForExistingItems() throws(MigrationError) {
        let recorded = try kiln.readPoolTags()
        let unknown = memcached.servers.filter { !recorded.contains(Pool.tag(of: $0)) }
        // Keep the tag of a server that was left out, so that it can be listed again.
        kiln.poolTags = unknown.isEmpty ? recorded.sorted() : memcached.servers.map(Pool.tag)
        guard let first = unknown.first, !settings.deletesExisting else { return }
        let isBack = settings.source == .kiln
        for server in isBack ? unknown : kiln.servers where try holdsItems(server) {
            let other = isBack ? "to \(settings.kiln.description)" : "from \(first.name)"
            throw .unsuitable(
                server: isBack ? server.name : settings.kiln.description,
                reason: "already holds items, and no earlier move \(printable(other)) is on"
                    + " record. This run would delete those that \(settings.source.name) lacks or"
                    + " has with another value: check --from and --server, or add --delete-existing"
            )
        }
    }

    /// Returns true if a server's dump has an item; `curr_items` can include flushed ones.
    private func holdsItems(_ server: Server) throws(MigrationError) -> Bool {
        var ledger = makeLedger(start: 0)
        let listing = try Listing(of: server, index: 0)
        while !listing.isFinished && ledger.keyCount == 0 {
            try advance(listing, into: &ledger)
        }
        return ledger.keyCount > 0
    }
}
