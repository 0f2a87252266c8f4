import Platform

/// Normalizes a memcached-style command line for `kiln serve`.
///
/// memcached uses `getopt_long`, which accepts `-p11211`, `-vvp 11211` and `-p -1`. It also ignores
/// spaces before a value, so `-m 64` may be a single argument. Converting every option to `--long`
/// or `--long=VALUE` removes these ambiguities before the parser runs.
enum ServeArguments {
    /// Maps each of memcached's short options to its long name in `kiln serve`.
    private static let letters: [Character: String] = [
        "p": "port", "l": "listen", "m": "memory-limit", "c": "conn-limit", "t": "threads",
        "I": "max-item-size", "v": "verbose", "b": "listen-backlog", "B": "protocol",
        "R": "max-reqs-per-event", "s": "unix-socket", "a": "unix-mask", "A": "enable-shutdown",
        "F": "disable-flush-all", "X": "disable-dumping", "W": "disable-watching",
        "M": "disable-evictions", "P": "pidfile", "u": "user", "U": "udp-port", "d": "daemon",
        "k": "lock-memory", "r": "enable-coredumps", "C": "disable-cas", "D": "prefix-delimiter",
        "L": "enable-largepages", "n": "slab-min-size", "f": "slab-growth-factor", "N": "napi-ids",
        "e": "memory-file", "o": "extended", "Z": "enable-ssl", "S": "enable-sasl",
        "Y": "auth-file", "i": "license", "V": "version", "h": "help",
    ]

    /// The options of `kiln serve` that take no value.
    static let flags = [
        "verbose", "enable-shutdown", "disable-flush-all", "disable-dumping", "disable-watching",
        "disable-evictions", "daemon", "lock-memory", "enable-coredumps", "disable-cas",
        "enable-largepages", "enable-ssl", "enable-sasl", "license", "version", "help", "insecure",
        "redact-keys", "wildcard-delete", "ignore-stopped-nodes", "keep-vote",
    ]

    /// Alternative option names that appear in memcached's help and manual.
    private static let otherNames = ["disable-watch": "disable-watching", "napi_ids": "napi-ids"]

    /// Options that take a path.
    private static let paths: [Character] = ["s", "P", "Y", "e"]

    /// This process's arguments, with any `kiln serve` options converted to their long form.
    static var ofThisProcess: [String] {
        rewriting(Array(processArguments.dropFirst()), program: processArguments.first)
    }

    /// Rewrites the arguments of `kiln serve`, and returns those of other commands unchanged.
    ///
    /// `serve` is implied if `program` or the first argument is `memcached`, or if the first
    /// argument is an option of `serve`.
    static func rewriting(_ arguments: [String], program: String? = nil) -> [String] {
        guard var rest = words(arguments, program) else { return arguments }
        var rewritten = ["serve"]
        while let argument = rest.popFirst() {
            if argument == "--" { return rewritten + [argument] + rest }
            rewritten += word(argument, &rest)
        }
        return rewritten
    }

    /// Returns the arguments to pass to `kiln serve`, or nil if the command line is for another
    /// command.
    private static func words(_ arguments: [String], _ program: String?) -> ArraySlice<String>? {
        let first = arguments.first ?? ""
        if first == "serve" || first == "memcached" { return arguments.dropFirst() }
        if program?.split(separator: "/").last == "memcached" { return arguments[...] }
        return isOption(first) && !isTopLevelOption(first) ? arguments[...] : nil
    }

    private static func isOption(_ word: String) -> Bool {
        word.hasPrefix("-") && word.count > 1 && word != "--"
    }

    /// Returns true if `option` is one that `kiln` handles without a subcommand, such as `--help`.
    private static func isTopLevelOption(_ option: String) -> Bool {
        var none: ArraySlice<String> = []
        return word(option, &none).contains("--help")
            || ["--help", "--version", "--generate-", "--experimental-", "---"].contains {
                option.hasPrefix($0)
            }
    }

    private static func word(_ argument: String, _ rest: inout ArraySlice<String>) -> [String] {
        guard isOption(argument) else { return [argument] }
        return argument.hasPrefix("--") ? [long(argument, &rest)] : cluster(argument, &rest)
    }

    /// Converts `--port 1`, as one word or two, to `--port=1`.
    private static func long(_ argument: String, _ rest: inout ArraySlice<String>) -> String {
        let given = argument.dropFirst(2).prefix { $0 != "=" && !$0.isWhitespace }
        let name = otherNames[String(given)] ?? String(given)
        let takesValue = !flags.contains(name)
        var value: Substring? = argument[given.endIndex...]
        if value?.first == "=" {
            value = value?.dropFirst()
        } else {
            // Trim the value, because a script with an empty variable can leave whitespace after
            // the option's name.
            value = value.map(trimmed).flatMap { $0.isEmpty ? nil : $0 }
            // Do not consume a following `--option` as the value, because the current option may be
            // an unknown flag that takes none.
            if value == nil, takesValue, rest.first?.hasPrefix("--") == false {
                value = rest.popFirst().map { $0[...] }
            }
        }
        // Options generated from YAML often give flags the value `true`; drop it.
        if value == "true", !takesValue { value = nil }
        return value.map { "--\(name)=\($0)" } ?? "--\(name)"
    }

    /// Converts `-vvp1` to `--verbose --verbose --port=1`.
    ///
    /// An unknown letter and the text after it are left for the parser to refuse.
    private static func cluster(
        _ argument: String, _ rest: inout ArraySlice<String>
    ) -> [String] {
        var rewritten: [String] = []
        var letters = argument.dropFirst()
        while let letter = letters.popFirst() {
            guard let name = Self.letters[letter] else {
                return rewritten + ["-\(letter)\(letters)"]
            }
            guard !flags.contains(name) else {
                rewritten.append("--\(name)")
                if trimmed(letters).isEmpty { return rewritten }
                continue
            }
            var value = letters.isEmpty ? rest.popFirst().map { $0[...] } : letters
            // A path given as a separate argument keeps its leading and trailing spaces.
            if value?.first?.isWhitespace == true, !letters.isEmpty || !paths.contains(letter) {
                value = value.map(trimmed)
            }
            return rewritten + [value.map { "--\(name)=\($0)" } ?? "--\(name)"]
        }
        return rewritten
    }
}
