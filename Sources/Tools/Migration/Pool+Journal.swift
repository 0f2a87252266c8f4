// The journal is an item in Kiln that holds the counters of all nodes. A later run compares it with
// the counters of that time to learn whether clients wrote while no run was watching. If they did,
// a key that Kiln lacks may have been deleted, and must not be copied.
import Glibc
import MigrationRules
import Primitives
import ToolClient

extension Pool {
    /// The journal's key, which is also the prefix of its markers.
    static let journalKey = Array("kiln:migrate".utf8)
    /// The seconds between two writes of the journal while nothing else is written.
    static let heartbeatSeconds = 0.25
    /// The TTL of the journal: 30 days, the longest relative one.
    private static let journalSeconds: UInt64 = 2_592_000
    /// The number of markers in a cluster, which show that a move had begun, and from which
    /// servers, even if the node with the journal was lost.
    private static let markerCount = 12
    /// The CAS in the reply to a set that was sent to a lost node, and then deleted by Kiln.
    private static let lateCAS: UInt64 = 1

    static func isJournal(_ key: [UInt8]) -> Bool { key.starts(with: journalKey) }

    private var markers: [[UInt8]] {
        (1...(servers.count > 1 ? Self.markerCount : 1)).map { Self.journalKey + ":\($0)".utf8 }
    }

    /// Returns a short word for a server's address.
    static func tag(of server: Server) -> String {
        let hash = Array(server.name.utf8).withUnsafeBytes { KeyHash(of: $0.bytes) }
        return String(hash.value >> 32, radix: 36)
    }

    /// Returns the tags of the memcached servers of the previous run.
    func readPoolTags() throws(MigrationError) -> Set<String> {
        let words = try read(markers.map { ($0[...], nil) }).joined().flatMap {
            $0.value.split(separator: UInt8(ascii: " "))
        }
        return Set(words.map { String(decoding: $0, as: UTF8.self) })
    }

    /// Takes over the journal of an earlier run or starts one; returns true if there was one.
    ///
    /// The logs are open, so that no write falls between the journal and the logs.
    func openJournal() throws(MigrationError) -> Bool {
        let deadline = now() + Double(Link.timeoutSeconds)
        _ = try measure()
        while true {
            let items = try read(([Self.journalKey] + markers).map { ($0[...], nil) })
            if items.contains(where: { !$0.isEmpty }) {
                try resume(items[0].first)
                return true
            }
            // A miss proves nothing while the key has no owner, but a successful add does.
            append(Self.journalKey, isAdd: true)
            keepsJournal = try awaitStore(isAdd: true)
            if keepsJournal { return false }
            guard now() < deadline else {
                throw .unfinished(
                    "Kiln does not store anything: check `kiln members` and its memory")
            }
            usleep(100_000)
        }
    }

    private func resume(_ journal: Reading?) throws(MigrationError) {
        usleep(UInt32(Self.heartbeatSeconds * 4 * 1e6))
        let again = try read([(Self.journalKey[...], nil)])[0].first
        guard again == nil || again?.cas == journal?.cas else { throw .alreadyRunning }
        try refresh()
        meter = TrafficMeter(
            resuming: String(decoding: journal?.value ?? [], as: UTF8.self),
            with: servers.map(\.sample))
        keepsJournal = true
    }

    /// Returns false if the journal shows that no client has written to Kiln since the first run.
    func mayHaveClientWrites() throws(MigrationError) -> Bool {
        let journal = try read([(Self.journalKey[...], nil)])[0].first
        try refresh()
        return TrafficMeter(
            resuming: String(decoding: journal?.value ?? [], as: UTF8.self),
            with: servers.map(\.sample)
        ).hasClientWrites
    }

    /// Writes the journal and its markers, which get `more` tags than those of the servers.
    func writeJournal(adding more: [String]) throws(MigrationError) {
        let (markers, tags) = (markers, Array((poolTags + more).joined(separator: " ").utf8))
        meter.own.stores += markers.count
        append(Self.journalKey)
        meter.unanswered += markers.count
        for marker in markers {
            servers[0].link.begin("ms ", marker[...], .text, length: tags.count)
            servers[0].link.append(" c T", Self.journalSeconds)
            servers[0].link.end(value: tags)
        }
        for _ in 0...markers.count { _ = try awaitStore() }
    }

    /// Starts a batch of writes with the journal, which must already count them.
    func appendJournal() {
        if keepsJournal { append(Self.journalKey) }
    }

    /// Reads the reply to ``appendJournal()``; an outdated journal only makes a later run careful.
    func awaitJournal() throws(MigrationError) {
        if keepsJournal { _ = try awaitStore() }
    }

    private func append(_ key: [UInt8], isAdd: Bool = false) {
        meter.own.stores += 1
        let (link, value) = (servers[0].link, Array(meter.record.utf8))
        link.begin("ms ", key[...], .text, length: value.count)
        link.append(isAdd ? " ME c T" : " c T", Self.journalSeconds)
        link.end(value: value)
        // Kiln deletes the key if it cannot execute a set, which must not look like a client.
        if !isAdd { meter.unanswered += 1 }
    }

    private func awaitStore(isAdd: Bool = false) throws(MigrationError) -> Bool {
        let line = try servers[0].link.line()
        // A full node with -M refuses the journal, which must not keep deletes from being sent.
        let isRefused = line.equals("NS") || line.after("SERVER_ERROR out of memory") != nil
        let cas = line.after("HD c")?.number
        guard isRefused || cas != nil else { throw servers[0].link.failure(line) }
        if !isAdd && !line.equals("NS") && cas != Self.lateCAS { meter.unanswered -= 1 }
        // Start over once the key has an owner, so that the delete is counted as this process's.
        if !isAdd && line.equals("NS") && !meter.hasClientWrites {
            throw .serversChanged(KilnCluster.unsettled)
        }
        return !isRefused
    }
}
