// Reads items without changing their place in the eviction order.
import Console
import MigrationRules
import Primitives
import ToolClient

extension Server {
    /// The reply to one `mg`, and what it took to get it.
    struct Fetch {
        var readings: [Reading?] = []
        /// The number of reads and of missed writes that the server has counted for it.
        var own = Traffic()
    }

    /// Sends the reads of `keys`, and returns the time.
    func requestItems(_ keys: [ArraySlice<UInt8>]) throws(MigrationError) -> Double {
        for key in keys {
            link.begin("mg ", key, KeyForm(key))
            link.output.append(" v f t c u\r\n")
        }
        return try requestStatistics()
    }

    /// Reads the replies to ``requestItems(_:)``.
    ///
    /// A reply has the remaining TTL, but a dump has the expiry. They convert exactly only if the
    /// server's clock did not tick, so the items are read a second time if it did. After another
    /// tick the expiry is taken to be the earlier one, and the next pass repeats the copy.
    func receiveItems(_ keys: [ArraySlice<UInt8>], as index: Int, sent: Double)
        throws(MigrationError) -> Fetch
    {
        var fetch = Fetch()
        var sent = sent
        for attempt in 0..<2 {
            if attempt > 0 { sent = try requestItems(keys) }
            let second = clock.second
            var won: [(key: ArraySlice<UInt8>, cas: UInt64)] = []
            fetch.readings.removeAll()
            for key in keys {
                let reply = try receiveItem(as: index, second: second, sent: sent)
                if let reply, reply.hasWon { won.append((key, reply.item.cas)) }
                fetch.readings.append(reply?.item)
            }
            fetch.own.reads += keys.count
            try refreshClock(sent: sent)
            guard side == .memcached else { break }
            fetch.own.misses += try returnLeases(won)
            let hasExpiry = fetch.readings.contains { $0?.deadline != nil }
            if clock.second == second || !hasExpiry { break }
        }
        return fetch
    }

    private func receiveItem(as index: Int, second: Int64, sent: Double) throws(MigrationError)
        -> (item: Reading, hasWon: Bool)?
    {
        let line = try link.line()
        if line.equals("EN") { return nil }
        guard let head = ValueHead(line), head.key == nil else { throw link.failure(line) }
        var item = Reading(server: index, cas: head.cas, value: try link.value(of: head))
        (item.flags, item.isLeased) = (head.flags, head.isStale || head.hasLost)
        if let left = head.secondsLeft {
            item.expiry = second + Int64(left)
            // Kiln rounds the TTL up, and memcached expires items on a tick of its clock.
            item.deadline =
                side == .kiln
                ? sent + Double(left - 1) : clock.earliestTime(of: Double(item.expiry))
        }
        return (item, head.hasWon)
    }

    /// Marks items stale again, and returns the number that had changed.
    ///
    /// The first reader of a stale item wins the right to refresh it. memcached never passes that
    /// right on, so no client would refresh the item.
    private func returnLeases(_ won: [(key: ArraySlice<UInt8>, cas: UInt64)])
        throws(MigrationError) -> Int
    {
        for (key, cas) in won {
            link.begin("md ", key, KeyForm(key))
            if comparesCASInDeletes { link.append(" I C", cas) } else { link.output.append(" I") }
            link.output.append("\r\n")
        }
        var changed = 0
        for _ in won {
            let line = try link.line()
            if line.isMetaSuccess { continue }
            guard line.equals("EX") || line.equals("NF") else { throw link.failure(line) }
            changed += 1
        }
        return changed
    }
}
