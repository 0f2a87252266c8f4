import ArgumentParser
import CacheNode
import TLS
import NodeTransport

/// memcached's `-o` list, split into the options that Kiln applies and those it ignores.
struct ExtendedOptions: ExplainedArgument, Equatable {
    private(set) var idleTimeoutSeconds: Int?
    private(set) var tracksSizes = false
    private(set) var flashFiles: [FlashSettings] = []
    private(set) var flashMinBytes: Int?
    private(set) var tls = ExtendedTLSOptions()
    private(set) var ignored: [String] = []

    init(reading text: String) throws(InvalidValue) {
        for option in text.split(separator: ",").map({ $0.drop(while: \.isWhitespace) }) {
            let parts = option.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let (name, value) = (String(parts[0]), parts.count == 2 ? String(parts[1]) : nil)
            if try tls.set(name, value) { continue }
            switch name {
            case "idle_timeout":
                guard let seconds = value.flatMap({ Int($0) }), seconds >= 0 else {
                    throw InvalidValue("idle_timeout=SECONDS must be 0 or more; 0 means never")
                }
                idleTimeoutSeconds = seconds
            case "track_sizes": tracksSizes = true
            case "ext_path":
                // memcached allows the name of a bucket after the size.
                let file = (value ?? "").split(separator: ":").prefix(2).joined(separator: ":")
                if var flash = FlashSettings(argument: file) {
                    flash.isRequired = false
                    flashFiles.append(flash)
                } else {
                    ignored.append("\(option) (\(FlashSettings.rule))")
                }
            case "ext_item_size":
                // memcached takes any size, so none may keep the node from starting.
                let range = FlashSettings.minSizeRange
                if let bytes = value.flatMap({ Int($0) }) {
                    flashMinBytes = min(max(bytes, range.lowerBound), range.upperBound)
                } else {
                    ignored.append("\(option) (it must be a number of bytes)")
                }
            // Reject unknown ssl_* options: a typo could silently turn off certificate
            // verification.
            case _ where name.hasPrefix("ssl_") && !Self.known.contains(name):
                throw InvalidValue(Self.describeIgnored(name, option))
            default: ignored.append(Self.describeIgnored(name, option))
            }
        }
    }

    /// Describes an ignored option for the log, with an explanation where one helps.
    private static func describeIgnored(_ name: String, _ option: Substring) -> String {
        switch name {
        case "proxy_config": return "\(option) (there is no proxy)"
        case _ where known.contains(name) || name.hasPrefix("ext_") || name.hasPrefix("proxy_"):
            return String(option)
        default:
            let near = Spelling.nearest(to: name, in: known + honoured)
            let hint = near.map { "; did you mean \($0)?" } ?? ""
            return "\(option) (memcached has no such option\(hint))"
        }
    }

    private static let honoured =
        ["idle_timeout", "track_sizes", "ext_path", "ext_item_size"] + ExtendedTLSOptions.names
    /// The `-o` options that memcached knows but Kiln ignores, most of which tune slabs, the hash
    /// table or LRU queues.
    private static let known = [
        "maxconns_fast", "no_maxconns_fast", "hashpower", "no_hashexpand", "tail_repair_time",
        "hash_algorithm", "lru_crawler", "no_lru_crawler", "lru_crawler_sleep",
        "lru_crawler_tocrawl", "read_buf_mem_limit", "resp_obj_mem_limit", "lru_maintainer",
        "no_lru_maintainer", "hot_lru_pct", "warm_lru_pct", "hot_max_factor", "warm_max_factor",
        "temporary_ttl", "slab_reassign", "no_slab_reassign", "slab_automove", "no_slab_automove",
        "slab_automove_ratio", "slab_automove_window", "slab_automove_freeratio", "slab_sizes",
        "slab_chunk_max", "no_chunked_items", "watcher_logbuf_size", "worker_logbuf_size",
        "inline_ascii_resp", "no_inline_ascii_resp", "modern", "no_modern", "drop_privileges",
        "no_drop_privileges", "relaxed_privileges", "sock_cookie_id", "ssl_wbuf_size",
        "ssl_session_cache", "ssl_kernel_tls",
    ]
}

/// The values of memcached's `-o ssl_*` options, keyed by option name.
struct ExtendedTLSOptions: Equatable {
    private var values: [String: String] = [:]

    /// The `ssl_*` options that Kiln supports.
    static let names = [
        "ssl_chain_cert", "ssl_key", "ssl_verify_mode", "ssl_ca_cert", "ssl_min_version",
        "ssl_ciphers", "ssl_keyformat",
    ]

    /// Stores an `ssl_*` option that Kiln supports; returns false for any other option.
    mutating func set(_ name: String, _ value: String?) throws(InvalidValue) -> Bool {
        guard Self.names.contains(name) else { return false }
        guard let value, !value.isEmpty else { throw InvalidValue("\(name)= needs a value") }
        if let problem = Self.problem(name, value) {
            throw InvalidValue("\(name) must be \(problem)")
        }
        values[name] = value
        return true
    }

    private static func problem(_ name: String, _ value: String) -> String? {
        switch name {
        case "ssl_verify_mode" where checks[value] == nil:
            "0 (none), 1 (request), 2 or 3 (require)"
        case "ssl_min_version" where versions[value] == nil:
            "2 (TLS 1.2) or 3 (TLS 1.3): older versions are not supported"
        case "ssl_keyformat" where value != "PEM" && value != "1":
            "PEM or 1; to convert a key, run `openssl pkey -inform DER -in KEY -out key.pem`"
        default: nil
        }
    }

    private static let checks: [String: TLSSettings.ClientCheck] = [
        "0": .none, "1": .request, "2": .require, "3": .require,
    ]
    private static let versions: [String: TLSSettings.Version] = [
        "2": .tls12, "3": .tls13, "tlsv1.2": .tls12, "tlsv1.3": .tls13,
    ]

    /// Applies the options to a node with TLS; without TLS they are ignored.
    func apply(to node: inout NodeConfiguration) {
        guard var settings = node.tls else {
            node.ignoredOptions += values.keys.sorted().map { "-o \($0)" }
            return
        }
        settings.certificate = values["ssl_chain_cert"] ?? settings.certificate
        settings.key = values["ssl_key"] ?? settings.key
        settings.authorities = values["ssl_ca_cert"] ?? settings.authorities
        settings.ciphers = values["ssl_ciphers"] ?? settings.ciphers
        if let mode = values["ssl_verify_mode"].flatMap({ Self.checks[$0] }) {
            settings.clientCheck = mode
        }
        if let version = values["ssl_min_version"].flatMap({ Self.versions[$0] }) {
            settings.minimum = version
        }
        node.tls = settings
    }
}
