import ArgumentParser
import CacheNode
import Console
import NodeTransport
import TextFiles

/// Translates Debian's /etc/memcached.conf, and the /etc/sysconfig/memcached of Red Hat and SUSE.
///
/// Kiln only prints the translation and does not apply it. The file names memcached's own user, log
/// file and pid file, so the operator must review it first.
enum MemcachedFile {
    /// Returns the equivalent lines of a kiln.conf; nil if `lines` are not in memcached's format.
    static func translation(of lines: [String]) -> [String]? {
        // Debian's file has an option on each line, and a comment starts at any `#`.
        let rows = (sysconfigRows(lines) ?? lines.map { words($0.prefix { $0 != "#" }) })
            .filter { !$0.isEmpty }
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
            if let reason = leftOut[option.name], (option.name, value) != ("udp-port", "0") {
                notes.append("\(option.name) = \(value): \(reason)")
                continue
            }
            if option.kind != .list { settings.removeAll { $0.name == option.name } }
            settings.append((option.name, value))
        }
        if !settings.contains(where: { $0.name == "listen" || $0.name == "unix-socket" }) {
            notes.append("listen: the default is 127.0.0.1, while memcached's is all addresses")
        }
        if settings.contains(where: { $0.name == "listen" && !isLoopback($0.value) }) {
            notes.append("listen: other machines need auth-file, or insecure on a trusted network")
        }
        return (annotated(settings.map { "\($0.name) = \($0.value)" }) + notes.map { "# \($0)" })
            .map { printable($0) }
    }

    private static func words(_ text: Substring) -> [String] {
        text.split(whereSeparator: \.isWhitespace).map(String.init)
    }

    private static func isLoopback(_ addresses: String) -> Bool {
        addresses.split(separator: ",").allSatisfy { address in
            ["127.", "localhost", "::1", "[::1]"].contains { address.hasPrefix($0) }
        }
    }

    /// Adds a comment for each problem that a node would find in the lines of a kiln.conf.
    private static func annotated(_ lines: [String]) -> [String] {
        guard let text = try? TextFile(Array(lines.joined(separator: "\n").utf8)) else {
            return lines
        }
        let settings = ServeSettings(file: ConfigurationFile(path: "", text: text))
        guard settings.problems.isEmpty else {
            return zip(1..., lines).map { number, line in
                line
                    + settings.problems.filter { $0.line == number }.map { " # \($0.text)" }
                    .joined()
            }
        }
        do {
            try settings.nodeConfiguration(cores: 1).validate()
            return lines
        } catch { return lines + ["# \(ServeCommand.message(for: error))"] }
    }

    /// Returns the options that each `NAME="value"` line stands for; nil for any other format.
    private static func sysconfigRows(_ lines: [String]) -> [[String]]? {
        var rows: [[String]] = []
        for line in lines {
            guard let equals = line.firstIndex(of: "=") else { return nil }
            let (name, rest) = (String(line[..<equals]), line[equals...].dropFirst())
            if name == "MEMCACHED_GROUP" { continue }
            guard let option = variables[name] else { return nil }
            let quote = rest.first.flatMap { "\"'".contains($0) ? $0 : nil }
            let value = words(
                quote == nil
                    ? rest.prefix { !$0.isWhitespace } : rest.dropFirst().prefix { $0 != quote })
            rows.append(value.isEmpty ? [] : option + value)
        }
        return rows
    }

    /// The variables of /etc/sysconfig/memcached, each with the option that gets its value.
    private static let variables: [String: [String]] = [
        "PORT": ["-p"], "USER": ["-u"], "MAXCONN": ["-c"], "CACHESIZE": ["-m"], "OPTIONS": [],
        "MEMCACHED_USER": ["-u"], "MEMCACHED_PARAMS": [],
    ]

    /// The options that are specific to memcached's service setup, each with the reason why it is
    /// not translated.
    private static let leftOut = [
        "daemon": "Kiln stays in the foreground",
        "user": "kiln.service runs as the user kiln",
        "pidfile": "kiln.service needs no pid file",
        "udp-port": "Kiln does not support UDP",
    ]
}
