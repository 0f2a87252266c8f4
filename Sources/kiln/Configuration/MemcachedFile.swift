import Console
import NodeTransport

/// Translates Debian's /etc/memcached.conf, which has a command-line option on each line.
///
/// Kiln only prints the translation and does not apply it. The file names memcached's own user, log
/// file and pid file, so the operator must review it first.
enum MemcachedFile {
    /// Returns the equivalent lines of a kiln.conf; nil if `lines` are not in memcached's format.
    static func translation(of lines: [String]) -> [String]? {
        let rows = lines.map { $0.split(whereSeparator: \.isWhitespace).map(String.init) }
            .map { Array($0.prefix { !$0.hasPrefix("#") }) }.filter { !$0.isEmpty }
        let options = rows.filter { $0[0] != "logfile" }
        guard !options.isEmpty, options.allSatisfy({ $0[0].hasPrefix("-") }) else { return nil }
        var settings: [(name: String, value: String)] = []
        var notes = options.count < rows.count ? ["logfile: Kiln logs to standard error"] : []
        for argument in ServeArguments.rewriting(["serve"] + options.joined()).dropFirst() {
            let parts = argument.split(separator: "=", maxSplits: 1).map(String.init)
            // A cluster key must never be printed.
            guard !parts.contains(where: ClusterKey.isKey) else { return nil }
            guard let option = ServeOption.all.first(where: { "--\($0.name)" == parts.first })
            else {
                notes.append("\(argument): Kiln has no such setting")
                continue
            }
            var value = parts.count == 2 ? parts[1] : option.kind == .flag ? "true" : ""
            if option.kind == .count {
                let count = settings.first { $0.name == option.name }.flatMap { Int($0.value) }
                value = "\(min((count ?? 0) + 1, 3))"
            }
            if let reason = leftOut[option.name] {
                notes.append("\(option.name) = \(value): \(reason)")
                continue
            }
            if option.kind != .list { settings.removeAll { $0.name == option.name } }
            settings.append((option.name, value))
        }
        if !settings.contains(where: { $0.name == "listen" || $0.name == "unix-socket" }) {
            notes.append("listen: the default is 127.0.0.1, while memcached's is all addresses")
        }
        return (settings.map { "\($0.name) = \($0.value)" } + notes.map { "# \($0)" })
            .map { printable($0) }
    }

    /// The options that are specific to memcached's service setup, each with the reason why it is
    /// not translated.
    private static let leftOut = [
        "daemon": "Kiln stays in the foreground",
        "user": "kiln.service runs as the user kiln",
        "pidfile": "kiln.service needs no pid file",
    ]
}
