import Console
import MemcacheProtocol
import MigrationRules
import Primitives
import ToolClient

/// All servers of one side, and the record of the commands that this process sent to them.
///
/// A memcached server knows only its own keys, so a delete goes to all of them. Any Kiln node
/// serves any key, but its log, its dump and its counters cover only the keys that it owns.
final class Pool {
    /// The maximum number of commands in one round trip, whose log lines must fit in a server's
    /// buffers.
    static let batchLimit = 500

    let side: Side
    var servers: [Server] = []
    var meter = TrafficMeter()
    var echoes = EchoFilter()
    /// True once the meter is stored in Kiln before each batch of writes.
    var keepsJournal = false
    /// The tags of the memcached servers, which Kiln stores in the journal's markers.
    var poolTags: [String] = []
    /// True if a log has dropped lines since the last check.
    var hasGap = false

    init(_ side: Side) { self.side = side }

    /// The servers that commands go to.
    private var recipients: ArraySlice<Server> { side == .kiln ? servers.prefix(1) : servers[...] }

    /// True if some server refuses `watch`.
    var isBlind: Bool { servers.contains { $0.changes == nil } }

    /// Returns the way in which all servers can be told a key.
    func form(of key: ArraySlice<UInt8>) -> KeyForm {
        let form = KeyForm(key)
        return form == .base64 && !servers.allSatisfy(\.acceptsBase64) ? .binary : form
    }

    /// Returns the form for a delete, in which a node with `--wildcard-delete` would take a `*` of
    /// a text key for a wildcard.
    private func form(deleting key: ArraySlice<UInt8>) -> KeyForm {
        let isWildcard = side == .kiln && key.contains(UInt8(ascii: "*"))
        return isWildcard && key.count <= ProtocolLimits.decodedKeyBytes ? .base64 : form(of: key)
    }

    /// Reads all servers' counters, and returns the commands of clients since the last call.
    func measure() throws(MigrationError) -> Traffic {
        try refresh()
        return meter.read(servers.map(\.sample))
    }

    func refresh() throws(MigrationError) {
        let sent = now()
        for server in servers { _ = try server.requestStatistics() }
        for server in servers {
            let lost = server.statistics.lostLogLines
            try server.refresh(sent: sent)
            if server.statistics.lostLogLines != lost { hasGap = true }
        }
    }

    // MARK: Reading

    /// Returns the items of each key; a key's `server` is nil to ask all servers.
    func read(_ keys: [(key: ArraySlice<UInt8>, server: Int?)]) throws(MigrationError)
        -> [[Reading]]
    {
        var requests: [(index: Int, places: [Int], keys: [ArraySlice<UInt8>], sent: Double)] = []
        for (index, server) in recipients.enumerated() {
            let places = keys.indices.filter { keys[$0].server ?? index == index }
            guard !places.isEmpty else { continue }
            let names = places.map { keys[$0].key }
            requests.append((index, places, names, try server.requestItems(names)))
        }
        var items = [[Reading]](repeating: [], count: keys.count)
        for (index, places, names, sent) in requests {
            let fetch = try servers[index].receiveItems(names, as: index, sent: sent)
            meter.own.reads += fetch.own.reads
            meter.own.misses += fetch.own.misses
            for (place, reading) in zip(places, fetch.readings) {
                if let reading { items[place].append(reading) } else { expectMiss(keys[place].key) }
            }
        }
        return items
    }

    func expectMiss(_ key: ArraySlice<UInt8>) {
        if servers.first?.lookups != nil { echoes.expect(.miss, key) }
    }

    // MARK: Deleting

    /// Deletes keys, and returns the number of items that existed.
    func delete(_ deletions: [Deletion]) throws(MigrationError) -> Int {
        var deleted = 0
        for start in stride(from: 0, to: deletions.count, by: Self.batchLimit) {
            deleted += try delete(batch: deletions[start...].prefix(Self.batchLimit))
        }
        return deleted
    }

    private func delete(batch: ArraySlice<Deletion>) throws(MigrationError) -> Int {
        let forms = batch.map { form(deleting: $0.key[...]) }
        meter.unanswered += batch.count * recipients.count
        appendJournal()
        for server in recipients {
            for (deletion, form) in zip(batch, forms) where form != .binary {
                // memcached 1.6.18 does not count a successful `md`, so prefer `delete`.
                let isClassic = form == .text && deletion.cas == nil
                server.link.begin(isClassic ? "delete " : "md ", deletion.key[...], form)
                if let cas = deletion.cas { server.link.append(" C", cas) }
                server.link.output.append("\r\n")
            }
            try server.link.flush()
        }
        try awaitJournal()
        var deleted = 0
        for server in recipients {
            for (deletion, form) in zip(batch, forms) {
                if try finish(deletion.key, form, on: server) { deleted += 1 }
            }
        }
        return deleted
    }

    /// Waits for the result of one delete; returns true if it removed an item.
    private func finish(_ key: [UInt8], _ form: KeyForm, on server: Server) throws(MigrationError)
        -> Bool
    {
        var (existed, hasOtherCAS) = (false, false)
        if form == .binary {
            existed = try server.deleteInBinary(key)
        } else {
            let line = try server.link.line()
            existed = line.equals("DELETED") || line.isMetaSuccess
            hasOtherCAS = line.equals("EX")
            guard existed || hasOtherCAS || line.equals("NOT_FOUND") || line.equals("NF") else {
                throw server.link.failure(line)
            }
        }
        meter.unanswered -= 1
        if existed { meter.own.deletes += 1 } else { meter.own.misses += 1 }
        if existed && (side == .kiln || server.logsDeletions && form != .binary) {
            echoes.expect(.deletion, key[...])
        }
        if !existed && !hasOtherCAS { expectMiss(key[...]) }
        return existed
    }
}
