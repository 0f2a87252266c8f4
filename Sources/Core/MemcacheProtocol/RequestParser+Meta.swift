// The meta commands mg, ms, md, ma and me; mn has nothing to parse.

extension RequestParser {
    /// `mg <key> <flags>*` or `md <key> <flags>*`.
    func metaKey(
        _ verb: Verb, _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        command.verb = verb
        command.key = line.next()
        if command.key.isEmpty { return ProtocolError(.badFormat) }
        command.arguments = line.rest()
        if command.key.count > ProtocolLimits.keyBytes, isRefused(command.key, line) {
            return ProtocolError(.keyTooLong)
        }
        var flags = MetaFlagReader(key: command.key, isOfNode: limits.isForPeers)
        if let reason = flags.read(&line, wordsBefore: 2) { return ProtocolError(reason) }
        if flags.opaqueIsTooLong { return ProtocolError(.opaqueTooLong) }
        command.meta = flags.meta
        command.noreply = flags.meta.isQuiet
        return nil
    }

    /// `ms <key> <datalen> <flags>*`.
    ///
    /// As in ``storage(_:_:_:)``, the data block after an invalid line is never parsed as commands.
    func metaSet(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        command.verb = .metaSet
        command.key = line.next()
        guard let length = DecimalNumber.length(line.base, line.next()) else {
            return ProtocolError(.badLength, .close)
        }
        command.valueCount = length
        if command.key.count > ProtocolLimits.keyBytes, isRefused(command.key, line) {
            return ProtocolError(.keyTooLong, .skipValue)
        }
        command.arguments = line.rest()
        var flags = MetaFlagReader(
            key: command.key, takesFence: true, isOfNode: limits.isForPeers)
        let start = line.cursor
        if let reason = flags.read(&line, wordsBefore: 3) {
            line.cursor = start
            return ProtocolError(reason, hasNumber(above: length, line) ? .close : .skipValue)
        }
        switch flags.meta.mode {
        case 0, UInt8(ascii: "E"), UInt8(ascii: "A"), UInt8(ascii: "P"), UInt8(ascii: "R"),
            UInt8(ascii: "S"):
            break
        default: return ProtocolError(.invalidSetMode, .skipValue)
        }
        command.meta = flags.meta
        command.clientFlags = flags.clientFlags
        command.exptime = flags.meta.exptime
        if length > limits.valueBytes { return ProtocolError(.valueTooLarge, .skipValue) }
        if flags.opaqueIsTooLong { return ProtocolError(.opaqueTooLong, .skipValue) }
        command.noreply = flags.meta.isQuiet
        return nil
    }

    /// Returns true if a bare number among the flags is larger than `length`.
    ///
    /// If the client put a space in the key, that number is the real length of the data block.
    private func hasNumber(above length: Int, _ line: LineReader) -> Bool {
        var rest = line
        while true {
            let word = rest.next()
            if word.isEmpty { return false }
            if let number = DecimalNumber.length(line.base, word), number > length { return true }
        }
    }

    /// `ma <key> <flags>*`; as in memcached, nearly all errors get the same reply.
    func metaArithmetic(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        command.verb = .metaArithmetic
        command.key = line.next()
        if command.key.isEmpty { return ProtocolError(.badFormat) }
        command.arguments = line.rest()
        let start = line
        var flags = MetaFlagReader(key: command.key, isOfNode: limits.isForPeers)
        let reason = flags.read(&line, wordsBefore: 2)
        if reason == .strayWord { return ProtocolError(.strayWord) }
        if reason != nil
            || command.key.count > ProtocolLimits.keyBytes && isRefused(command.key, start)
        {
            return ProtocolError(.invalidOrDuplicateFlag)
        }
        switch flags.meta.mode {
        case 0, UInt8(ascii: "I"), UInt8(ascii: "+"), UInt8(ascii: "D"), UInt8(ascii: "-"): break
        default: return ProtocolError(.invalidArithmeticMode)
        }
        if flags.opaqueIsTooLong { return ProtocolError(.opaqueTooLong) }
        command.meta = flags.meta
        command.noreply = flags.meta.isQuiet
        return nil
    }

    /// Returns true if a key longer than ``ProtocolLimits/keyBytes`` must be rejected.
    ///
    /// Only other nodes may send such keys, in base64 with the flag `b`.
    @inline(never)
    private func isRefused(_ key: Range<Int>, _ line: LineReader) -> Bool {
        guard limits.isForPeers && key.count <= ProtocolLimits.longKeyBytes else { return true }
        var rest = line
        while true {
            let word = rest.next()
            if word.isEmpty { return true }
            if rest.matches(word, "b") { return false }
        }
    }

    /// `me <key> [b]`; extra words are ignored, and so is `b` if the key is not valid base64.
    func metaDebug(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        command.verb = .metaDebug
        command.key = line.next()
        if command.key.isEmpty || command.key.count > ProtocolLimits.keyBytes {
            return ProtocolError(command.key.isEmpty ? .badFormat : .keyTooLong)
        }
        command.arguments = line.rest()
        if MetaFlagReader.hasStrayWord(line, wordsBefore: 2) { return ProtocolError(.strayWord) }
        if line.matches(line.next(), "b"), Base64.decodedCount(line.base, command.key) != nil {
            command.meta.insert(UInt8(ascii: "b"))
        }
        return nil
    }
}

/// Reads the flags of a meta command in the order in which they were sent.
struct MetaFlagReader {
    private let key: Range<Int>

    /// The flags read so far.
    private(set) var meta = MetaArguments()

    /// `F`: the client's flags.
    private(set) var clientFlags: UInt32 = 0

    /// True if the opaque token exceeds ``ProtocolLimits/opaqueBytes``, which is reported only if
    /// the line has no other error.
    private(set) var opaqueIsTooLong = false

    /// The error for an invalid flag value, which is reported unless a more serious error follows.
    ///
    /// As in memcached, the last such error wins.
    private var pending: ProtocolError.Reason?

    /// True if `G`, Kiln's fencing token flag for `ms`, is allowed.
    private let takesFence: Bool

    /// True if the line comes from another node and may use the flags `B`, `W`, `Y` and `Z`.
    private let isOfNode: Bool

    /// Creates a reader for a command on `key`; the key is needed to validate the flag `b`.
    init(key: Range<Int>, takesFence: Bool = false, isOfNode: Bool) {
        self.key = key
        self.takesFence = takesFence
        self.isOfNode = isOfNode
    }

    /// Reads the remaining flags of `line`, and returns the error if there is one.
    ///
    /// `wordsBefore` is the number of words before the line's cursor.
    mutating func read(
        _ line: inout LineReader, wordsBefore: Int
    ) -> ProtocolError.Reason? {
        let start = line.cursor
        guard let reason = readFlags(&line, wordsBefore: wordsBefore) else { return nil }
        line.cursor = start
        return Self.hasStrayWord(line, wordsBefore: wordsBefore) ? .strayWord : reason
    }

    private mutating func readFlags(
        _ line: inout LineReader, wordsBefore: Int
    ) -> ProtocolError.Reason? {
        if Self.hasTooManyWords(line, wordsBefore: wordsBefore) { return .tooManyFlags }
        while true {
            let word = line.next()
            if word.isEmpty { return pending }
            let letter = ByteScan.byte(line.base, word.lowerBound)
            if letter >= 127 || meta.letters & MetaArguments.bit(letter) != 0 {
                return .duplicateFlag
            }
            let argument = Range(uncheckedBounds: (word.lowerBound &+ 1, word.upperBound))
            if !readFlag(letter, argument, line.base) { return .invalidFlag }
            meta.insert(letter)
        }
    }

    /// Returns true if a flag starts with something other than a letter or a digit.
    ///
    /// memcached rejects such a line before reading any flags.
    @inline(never)
    static func hasStrayWord(_ line: LineReader, wordsBefore: Int) -> Bool {
        var rest = line
        for _ in wordsBefore..<ProtocolLimits.lineWords {
            let word = rest.next()
            if word.isEmpty { return false }
            switch ByteScan.byte(line.base, word.lowerBound) {
            case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "A")...UInt8(ascii: "z"): break
            default: return true
            }
        }
        return false
    }

    /// Returns true if `line` has more than ``ProtocolLimits/metaWords`` words, counting the
    /// `wordsBefore` words before its cursor.
    @inline(__always)
    private static func hasTooManyWords(_ line: LineReader, wordsBefore: Int) -> Bool {
        // Each word takes at least two bytes, so a short line needs no counting.
        if line.end &- line.cursor < 2 &* (ProtocolLimits.metaWords &- wordsBefore) { return false }
        var rest = line
        var words = wordsBefore
        while !rest.next().isEmpty { words &+= 1 }
        return words > ProtocolLimits.metaWords
    }

    /// Reads one flag; returns false if the letter is unknown.
    @inline(__always)
    private mutating func readFlag(
        _ letter: UInt8, _ argument: Range<Int>, _ base: UnsafeRawPointer
    ) -> Bool {
        switch letter {
        case UInt8(ascii: "v"), UInt8(ascii: "k"), UInt8(ascii: "q"), UInt8(ascii: "s"),
            UInt8(ascii: "t"), UInt8(ascii: "c"), UInt8(ascii: "f"), UInt8(ascii: "l"),
            UInt8(ascii: "h"), UInt8(ascii: "u"), UInt8(ascii: "x"), UInt8(ascii: "I"):
            break
        case UInt8(ascii: "P"), UInt8(ascii: "L"):
            takeHint(letter, argument, base)
        case UInt8(ascii: "O"):
            opaqueIsTooLong = argument.count >= ProtocolLimits.opaqueBytes
        case UInt8(ascii: "b"):
            let count = Base64.decodedCount(base, key)
            if count.map({ $0 > ProtocolLimits.keyBytes }) ?? true { pending = .keyNotBase64 }
        case UInt8(ascii: "M"):
            // If `M` has no argument, this reads the space or line ending after it, which is later
            // rejected as an invalid mode.
            meta.mode = ByteScan.byte(base, argument.lowerBound)
        case UInt8(ascii: "T"), UInt8(ascii: "N"), UInt8(ascii: "R"):
            takeTime(letter, argument, base)
        case UInt8(ascii: "C"), UInt8(ascii: "E"), UInt8(ascii: "D"), UInt8(ascii: "J"):
            takeNumber(letter, argument, base)
        case UInt8(ascii: "G") where takesFence: takeNumber(letter, argument, base)
        case UInt8(ascii: "B") where isOfNode, UInt8(ascii: "W") where isOfNode: break
        // An owed delete has neither `P` nor `R`, so its flags use their fields.
        case UInt8(ascii: "Y") where isOfNode: takeHint(UInt8(ascii: "P"), argument, base)
        case UInt8(ascii: "Z") where isOfNode: takeTime(letter, argument, base)
        case UInt8(ascii: "F"):
            if let value = DecimalNumber.narrow(base, argument) {
                clientFlags = value
            } else if pending == nil {
                // memcached has no specific message for this error.
                pending = .badFormat
            }
        default: return false
        }
        return true
    }

    /// Reads the flag `P` (time to wait for a fill) or `L` (fill lease duration).
    ///
    /// An invalid number is not an error, because memcached reserves these flags for proxies and
    /// ignores them.
    private mutating func takeHint(
        _ letter: UInt8, _ argument: Range<Int>, _ base: UnsafeRawPointer
    ) {
        let value = DecimalNumber.unsigned(base, argument).map { UInt32(clamping: $0) } ?? 0
        if letter == UInt8(ascii: "P") {
            meta.waitMilliseconds = value
        } else {
            meta.leaseMilliseconds = value
        }
    }

    /// Reads the number of seconds in the meta flag `T`, `N` or `R`.
    private mutating func takeTime(
        _ letter: UInt8, _ argument: Range<Int>, _ base: UnsafeRawPointer
    ) {
        guard let value = DecimalNumber.seconds(base, argument) else {
            pending = .badFlagNumber
            return
        }
        switch letter {
        case UInt8(ascii: "T"): meta.exptime = value
        case UInt8(ascii: "N"): meta.vivifyExptime = value
        default: meta.recacheTime = value
        }
    }

    /// Reads the unsigned number in the meta flag `C`, `E`, `D`, `G` or `J`.
    private mutating func takeNumber(
        _ letter: UInt8, _ argument: Range<Int>, _ base: UnsafeRawPointer
    ) {
        guard let value = DecimalNumber.unsigned(base, argument) else {
            switch letter {
            case UInt8(ascii: "D"): pending = .invalidDeltaFlag
            case UInt8(ascii: "J"): pending = .invalidInitialFlag
            default: pending = .badFlagNumber
            }
            return
        }
        switch letter {
        case UInt8(ascii: "C"): meta.compareCAS = value
        case UInt8(ascii: "E"): meta.newCAS = value
        case UInt8(ascii: "D"): meta.delta = value
        case UInt8(ascii: "G"): meta.fence = value
        default: meta.initialValue = value
        }
    }
}
