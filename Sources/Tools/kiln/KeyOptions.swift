import ArgumentParser
import Console
import HotKeys

/// Reads the keys, prefixes and lock names on a command line, in the same way for every command.
///
/// By default an argument is taken literally, as a memcached client would send it. With `--encoded`
/// it is read as percent-encoded, which is how nodes print keys.
struct KeyOptions: ParsableArguments {
    @Flag(
        help: ArgumentHelp(
            "Keys, prefixes and lock names are percent-encoded (%XX), as Kiln lists them. Without"
                + " this option they are taken literally."))
    var encoded = false

    /// The note for a prefix that may be meant as a shell pattern.
    static let wildcardNote =
        "kiln: note: ? and [ are taken literally; the only wildcard is the final *"
    private static let star = UInt8(ascii: "*")

    /// Returns an argument's bytes, percent-decoded if `--encoded` was given.
    func bytes(of argument: String) throws -> [UInt8] {
        // Reject U+FFFD, because Swift substitutes it for invalid UTF-8 and the command would then
        // act on the wrong key.
        guard !argument.unicodeScalars.contains("\u{FFFD}") else {
            throw ValidationError(
                "\(printable(argument)) is not valid UTF-8: use --encoded and write such bytes as"
                    + " %XX")
        }
        guard encoded else { return Array(argument.utf8) }
        guard let bytes = percentDecoded(argument) else {
            throw ValidationError(
                "\(printable(argument)): with --encoded, each % needs two hexadecimal digits;"
                    + " write a percent sign as %25")
        }
        return bytes
    }

    /// Returns a key for a command of memcached's text protocol.
    func textKey(_ argument: String) throws -> String {
        guard let key = String(validating: try bytes(of: argument), as: UTF8.self) else {
            throw ValidationError("\(printable(argument)): this command takes only UTF-8 keys")
        }
        try reporting { () throws(ConsoleError) in try MemcachedClient.check(key) }
        return key
    }

    /// Returns a key to read or delete; with `--encoded` it may have any bytes.
    func anyKey(_ argument: String) throws -> CommandKey {
        let bytes = try bytes(of: argument)
        return try reporting { () throws(ConsoleError) in
            encoded ? try CommandKey(bytes: bytes) : try CommandKey(text: argument)
        }
    }

    /// Returns a key in the percent-encoded form that a node's admin commands expect.
    func word(_ argument: String) throws -> String {
        let bytes = try bytes(of: argument)
        guard bytes.count <= MemcachedClient.keyLimitBytes else {
            throw ValidationError(
                "a key or prefix has at most \(MemcachedClient.keyLimitBytes) bytes; this one has"
                    + " \(bytes.count)")
        }
        if !encoded, Self.looksListed(argument) {
            printError(
                "kiln: note: \(printable(argument)) is taken literally; add --encoded if you"
                    + " copied it from Kiln's output")
        }
        return percentEncoded(bytes)
    }

    /// Returns the prefix in `PREFIX` or `PREFIX*`.
    ///
    /// - Throws: A `ValidationError` if there is a `*` before the end, because Kiln matches only
    ///   prefixes.
    func prefix(in argument: String) throws -> String {
        let hasStar = argument.utf8.last == Self.star
        let prefix = String(decoding: argument.utf8.dropLast(hasStar ? 1 : 0), as: UTF8.self)
        guard !prefix.utf8.contains(Self.star) else {
            throw ValidationError(
                "\(printable(argument)): Kiln matches only prefixes, so * is allowed only at the"
                    + " end; for a literal *, use --encoded and write %2A")
        }
        return prefix
    }

    /// Returns `PREFIX` or `PREFIX*` in the percent-encoded form that a node's admin commands
    /// expect.
    func pattern(_ argument: String) throws -> String {
        let (prefix, hasStar) = (try prefix(in: argument), argument.utf8.last == Self.star)
        // Escape stars and commas, which a node would read as wildcards and pattern separators.
        let escapes: [Character: String] = ["*": "%2A", ",": "%2C"]
        return try word(prefix).map { escapes[$0] ?? String($0) }.joined() + (hasStar ? "*" : "")
    }

    /// Returns true if `argument` looks like a percent-encoded key copied from a node's output.
    private static func looksListed(_ argument: String) -> Bool {
        argument.utf8.contains(UInt8(ascii: "%"))
            && percentDecoded(argument).map(percentEncoded) == argument
    }
}
