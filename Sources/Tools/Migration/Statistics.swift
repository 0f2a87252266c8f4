import MigrationRules
import ToolClient

/// The reply to a `stats` command.
struct Statistics {
    var values: [String: String] = [:]

    /// Returns the sum of some counters; a missing one counts as 0.
    func sum(_ names: String...) -> Int {
        names.reduce(0) { $0 + min(max(0, values[$1].flatMap { Int($0) } ?? 0), 1 << 52) }
    }

    var traffic: Traffic {
        var traffic = Traffic()
        traffic.reads = sum("cmd_get")
        traffic.stores = sum("cmd_set", "store_too_large", "store_no_memory")
        traffic.deletes = sum("delete_hits")
        traffic.updates = sum("incr_hits", "decr_hits", "touch_hits")
        traffic.misses = sum("delete_misses", "incr_misses", "decr_misses", "touch_misses")
        traffic.flushes = sum("cmd_flush")
        return traffic
    }

    var lostLogLines: Int { sum("log_worker_dropped", "log_watcher_skipped") }
}

extension Statistics {
    /// Reads the reply from `link`.
    init(from link: Link) throws(MigrationError) {
        while case let line = try link.line(), !line.equals("END") {
            guard let statistic = Statistic(line: line.text) else { throw link.failure(line) }
            values[statistic.name] = statistic.value
        }
    }

    /// Returns true if this reply to a new connection can come from the process that gave two
    /// other replies, one before the connection was opened and one after this reply.
    ///
    /// Containers can share a process ID and a start time, but hardly their counters as well.
    func isOfProcess(between before: Statistics, and after: Statistics) -> Bool {
        func rises(_ name: String) -> Bool {
            before.sum(name) <= sum(name) && sum(name) <= after.sum(name)
        }
        let connections = "total_connections"
        // A restart in place or `stats reset` has come between.
        if before.sum("pid") != after.sum("pid") || after.sum(connections) < before.sum(connections)
        {
            return true
        }
        return sum("pid") == before.sum("pid") && rises("uptime") && rises("bytes_read")
            && rises(connections) && sum(connections) > before.sum(connections)
    }
}
