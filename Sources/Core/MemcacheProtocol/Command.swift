// A client's command as a flat value that neither allocates nor references the bytes it was parsed
// from.
internal import Primitives

/// The first word of a command line.
public enum Verb: UInt8, Equatable, Sendable, CaseIterable {
    // Classic retrieval
    case get, gets, gat, gats
    // Classic storage, followed by a data block
    case set, add, replace, append, prepend, cas
    // Classic, one key, no data block
    case incr, decr, touch, delete
    // Meta commands
    case metaGet, metaSet, metaDelete, metaArithmetic, metaNoop, metaDebug
    // Server commands: no key
    case flushAll, version, verbosity, stats, quit, shutdown, cacheMemlimit, misbehave
    case lru, lruCrawler, slabs, extstore, watch, refreshCerts, configGet
    // Kiln extension: admin queries and commands for the node
    case kiln
    // Kiln extension: cluster-wide locks
    case lock, unlock
}

/// A parsed command line.
///
/// Keys and arguments are stored as offsets into the input buffer, so that a command has a fixed
/// size. The offsets become invalid if the input moves. A storage command's data block is not
/// included: it is the ``valueCount`` bytes after the line, followed by a line ending.
public struct Command: Equatable, Sendable {
    /// The command's name, which is the first word of the line.
    public var verb: Verb

    /// The length of the line, including its line end.
    public var lineCount: Int

    /// The key as sent, which is base64 if ``MetaArguments/keyIsBase64``; empty if there is none.
    public var key: Range<Int> = 0..<0

    /// The arguments: the keys of a retrieval (see ``KeyList``), the flags of a meta command (see
    /// ``MetaFlagList``), or the words after the verb of a server command.
    public var arguments: Range<Int> = 0..<0

    /// True if the client wants no reply on success, indicated by `noreply` or the meta flag `q`.
    public var noreply = false

    /// The client's 32-bit flags of a storage command (text field or meta flag `F`).
    public var clientFlags: UInt32 = 0

    /// The expiry time as sent: 0 means never, a negative value means immediately, up to 30 days is
    /// relative seconds, and anything larger is a Unix time.
    public var exptime: Int64 = 0

    /// The length of the data block, without its line end.
    public var valueCount = 0

    /// The CAS unique of `cas`, or the operand of `incr` and `decr`.
    public var number: UInt64 = 0

    /// The flags of a meta command.
    public var meta = MetaArguments()

    /// True if this is a partial `get` line, because the whole line is longer than the buffer.
    ///
    /// The keys so far are in ``arguments``. More keys follow, so `END` must not be sent yet.
    public var continues = false

    /// Creates a command without arguments.
    public init(verb: Verb, lineCount: Int) {
        self.verb = verb
        self.lineCount = lineCount
    }

    /// Resets this value to a new command without arguments.
    ///
    /// It assigns each field in place, because building a new value and copying it here costs more
    /// than parsing a short line.
    @inline(__always)
    mutating func begin(_ verb: Verb, lineCount: Int) {
        self.verb = verb
        self.lineCount = lineCount
        key = 0..<0
        arguments = 0..<0
        noreply = false
        clientFlags = 0
        exptime = 0
        valueCount = 0
        number = 0
        meta = MetaArguments()
        continues = false
    }

    /// Returns the command with its ranges shifted by `distance`, for use after the bytes have
    /// moved.
    public func moved(by distance: Int) -> Command {
        var moved = self
        moved.key = key.lowerBound + distance..<key.upperBound + distance
        moved.arguments = arguments.lowerBound + distance..<arguments.upperBound + distance
        return moved
    }
}

/// The flags of a meta command, already validated.
public struct MetaArguments: Equatable, Sendable {
    /// A bitmap of the flags that were given, in which `A` is bit 0 and `a` is bit 32.
    public var letters: UInt64 = 0
    /// `T`: the time to live to set, as sent.
    public var exptime: Int64 = 0
    /// `N`: create on a miss, with this time to live.
    public var vivifyExptime: Int64 = 0
    /// `R`: let one client refresh the item if its remaining time to live is below this many
    /// seconds.
    public var recacheTime: Int64 = 0
    /// `C`: act only if the item has this CAS unique.
    public var compareCAS: UInt64 = 0
    /// `E`: the new CAS unique of the item.
    public var newCAS: UInt64 = 0
    /// `G`, with `ms` only: the fencing token of the lock that the writer holds.
    public var fence: UInt64 = 0
    /// `J`: the initial value for `ma` with `N`.
    public var initialValue: UInt64 = 0
    /// `D`: the delta of `ma`, 1 unless given.
    public var delta: UInt64 = 1
    /// `M`: the mode byte as sent; 0 if there was none.
    public var mode: UInt8 = 0
    /// `L`, with `mg` only: the requested duration of the fill lease, in milliseconds; 0 if not
    /// given.
    public var leaseMilliseconds: UInt32 = 0
    /// `P`, with `mg` only: how long the client will wait for another client to fill the key, in
    /// milliseconds.
    public var waitMilliseconds: UInt32 = 0

    /// Creates arguments without flags.
    public init() {}

    /// Returns true if flag `letter` was given.
    @inlinable
    public func has(_ letter: Unicode.Scalar) -> Bool {
        letters & Self.bit(UInt8(truncatingIfNeeded: letter.value)) != 0
    }

    /// Adds flag `letter`.
    @inlinable
    public mutating func insert(_ letter: UInt8) {
        letters |= Self.bit(letter)
    }

    /// Returns the bit for a flag letter, or 0 for a byte outside `A` through `z`.
    @inlinable
    public static func bit(_ letter: UInt8) -> UInt64 {
        letter >= 65 && letter < 123 ? 1 &<< UInt64(letter &- 65) : 0
    }

    /// True if the key is base64 (`b`): it is hashed and stored as the decoded bytes.
    @inlinable
    public var keyIsBase64: Bool { has("b") }

    /// True if the command ignores fill leases, as classic commands do (flag `B`).
    ///
    /// Such a command treats a lease's placeholder item (a stub) as missing, and is never asked to
    /// refresh a stale item. The flag marks meta commands that were converted from the binary
    /// protocol.
    @inlinable
    public var ignoresStubs: Bool { has("B") }

    /// `Y`, with another node's owed delete: an item that was written within this time is spared.
    public var sparedAge: Duration? { has("Y") ? .milliseconds(waitMilliseconds) : nil }

    /// `W`, with `Y`: a client waits for the delete, so that nothing of an older item may remain.
    public var isAwaited: Bool { has("W") }

    /// `Z`, with an owed delete of protocol 23: an item that expires no later than this is spared.
    public var sparedExptime: Int64? { has("Z") ? recacheTime : nil }

    /// True if the flag `q` was given, which suppresses routine replies such as a read's miss or a
    /// write's success.
    @inlinable
    public var isQuiet: Bool { has("q") }
}

// MARK: For the server

// Helpers that the server uses to inspect and convert commands.

extension Command {
    /// Returns a command line that deletes `key` without a reply.
    public static func quietDeletion(of key: UnsafeRawBufferPointer) -> [UInt8] {
        var line = ByteWriter(capacity: 512)
        line.append("md ")
        // Use base64 only when necessary, because encoding could push a long key over the length
        // limit.
        let isText = Self.isText(key.bytes)
        if isText { line.append(unsafe: key) } else { Base64.encode(key.bytes, to: &line) }
        line.append(isText ? " q\r\n" : " b q\r\n")
        return Array(line.unsafeBytes)
    }

    /// True if errors are reported to the client.
    ///
    /// `noreply` suppresses errors, but the meta flag `q` does not.
    public var reportsErrors: Bool {
        switch verb {
        case .metaGet, .metaSet, .metaDelete, .metaArithmetic: true
        default: !noreply
        }
    }

    /// Returns true if the command deletes all keys with a prefix, written as a key ending in `*`.
    ///
    /// A base64 key is never treated as a prefix.
    @inline(never)
    public func deletesPrefix(in bytes: UnsafeRawBufferPointer) -> Bool {
        (verb == .delete || verb == .metaDelete) && !meta.keyIsBase64 && !key.isEmpty
            && bytes[key.upperBound - 1] == UInt8(ascii: "*")
    }

    /// Returns a server command's arguments as strings, given the buffer that it was parsed from.
    public func words(in bytes: UnsafeRawBufferPointer) -> [String] {
        var list = WordList(self)
        var words: [String] = []
        while let range = list.next(in: bytes.bytes) {
            words.append(String(decoding: bytes[range], as: UTF8.self))
        }
        return words
    }

    /// Converts this binary request to a text command line, and returns both the parsed line and
    /// its bytes.
    public func lineOfText(_ key: [UInt8], _ parser: RequestParser) -> (Command, [UInt8]) {
        var line = ByteWriter(capacity: 1024)
        appendLine(key: key.span.bytes, to: &line)
        var command = Command(verb: .metaSet, lineCount: 0)
        let status = parser.parse(line.unsafeBytes.bytes, from: 0, into: &command)
        precondition(status == .complete, "cannot parse a generated command line: \(status)")
        return (command, Array(line.unsafeBytes))
    }
}

extension Verb {
    /// True if a data block follows the line.
    public var hasDataBlock: Bool {
        switch self {
        case .set, .add, .replace, .append, .prepend, .cas, .metaSet: true
        default: false
        }
    }
}
