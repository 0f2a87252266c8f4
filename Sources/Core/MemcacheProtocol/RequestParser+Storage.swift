// Parses set and the related commands. Even after an invalid line, a data block is never parsed as
// commands.

extension RequestParser {
    /// `<verb> <key> <flags> <exptime> <bytes> [<cas>] [noreply]`.
    func storage(
        _ verb: Verb, _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        command.verb = verb
        command.key = line.next()
        let start = line.cursor
        guard let flags = DecimalNumber.looseFlags(line.base, line.next()),
            let exptime = DecimalNumber.looseSeconds(line.base, line.next()),
            let length = DecimalNumber.length(line.base, line.next()),
            verb != .cas || takeUnique(&line, &command),
            takeEnd(&line, &command)
        else {
            line.cursor = start
            return malformedStorage(&line, &command)
        }
        return accept(flags, exptime, length, &command)
    }

    private func takeUnique(_ line: inout LineReader, _ command: inout Command) -> Bool {
        guard let unique = DecimalNumber.unsigned(line.base, line.next()) else { return false }
        command.number = unique
        return true
    }

    /// Returns true if the line ends here, or with `noreply`.
    @inline(__always)
    private func takeEnd(_ line: inout LineReader, _ command: inout Command) -> Bool {
        let last = line.next()
        if last.isEmpty { return true }
        command.noreply = line.isNoreply(last)
        return command.noreply && line.next().isEmpty
    }

    @inline(__always)
    private func accept(
        _ flags: UInt32, _ exptime: Int64, _ length: Int, _ command: inout Command
    ) -> ProtocolError? {
        command.clientFlags = flags
        command.exptime = exptime
        command.valueCount = length
        if command.key.count > ProtocolLimits.keyBytes {
            return ProtocolError(.keyTooLong, .skipValue)
        }
        return length > limits.valueBytes ? ProtocolError(.valueTooLarge, .skipValue) : nil
    }

    /// Handles a storage line with the wrong number of words or an invalid number.
    ///
    /// The cursor of `line` must be just after the key. If the key contained a space, the numbers
    /// are shifted by one word, so the last number is taken as the data block's length. If the
    /// length is uncertain for any other reason, the connection is closed.
    @inline(never)
    private func malformedStorage(_ line: inout LineReader, _ command: inout Command)
        -> ProtocolError?
    {
        let words = StorageWords(&line, hasUnique: command.verb == .cas)
        command.noreply = false
        guard let length = DecimalNumber.length(line.base, words.length) else {
            return ProtocolError(.badFormat, .close)
        }
        let lastLength = words.lastLength.flatMap { DecimalNumber.length(line.base, $0) }
        if let lastLength, lastLength > length {
            command.valueCount = lastLength
            // Match memcached: with `noreply` it ignores this line, parses the data block as a
            // command, and replies ERROR to that.
            return ProtocolError(words.isQuiet ? .unknownCommand : .badFormat, .skipValue)
        }
        command.noreply = words.isQuiet
        command.valueCount = length
        guard !words.lacksUnique, let flags = DecimalNumber.looseFlags(line.base, words.flags),
            let exptime = DecimalNumber.looseSeconds(line.base, words.exptime),
            let unique = words.unique.map({ DecimalNumber.unsigned(line.base, $0) }) ?? 0
        else {
            let isCertain = !words.lacksUnique && (words.lastLength == nil || lastLength == length)
            return ProtocolError(.badNumber, isCertain ? .skipValue : .close)
        }
        command.number = unique
        return accept(flags, exptime, length, &command)
    }

    /// Returns how to skip the data block after a line with an unknown verb, or nil if no block
    /// follows.
    ///
    /// For example, a client that sends `SET` gets ERROR but still sends the value.
    func recoveryForDataBlock(
        _ word: Range<Int>, _ line: LineReader, _ command: inout Command
    ) -> ProtocolError.Recovery? {
        var rest = line
        var block = command
        let error: ProtocolError?
        // Setting this bit in each byte converts ASCII letters to lower case.
        let small: UInt64 = 0x2020_2020_2020_2020
        switch word.count <= 8 ? line.packed(word) | small : 0 {
        case VerbWord.set | small, VerbWord.add | small, VerbWord.replace | small,
            VerbWord.append | small, VerbWord.prepend | small:
            error = storage(.set, &rest, &block)
        case VerbWord.cas | small: error = storage(.cas, &rest, &block)
        case VerbWord.metaSet | small: error = metaSet(&rest, &block)
        default:
            // The verb may be a storage command of some other server, so a data block may follow.
            error = storage(.set, &rest, &block)
            return error == nil || error?.swallowsValue == true ? .close : nil
        }
        command.valueCount = block.valueCount
        return error?.recovery ?? .skipValue
    }
}

/// The words after the key of a storage line, which may be too few or too many.
private struct StorageWords {
    /// The positions of the flags, expiry time and length in the line; empty if a word is missing.
    private(set) var flags = 0..<0
    private(set) var exptime = 0..<0
    private(set) var length = 0..<0
    /// The CAS unique, if the command takes one.
    private(set) var unique: Range<Int>?
    /// True if the last word is `noreply`.
    let isQuiet: Bool
    /// True if the CAS unique is missing.
    let lacksUnique: Bool
    /// The word that would be the length if the key contained a space; nil if there are no extra
    /// words.
    private(set) var lastLength: Range<Int>?

    init(_ line: inout LineReader, hasUnique: Bool) {
        // The last three words, in reverse order.
        var ends = (0..<0, 0..<0, 0..<0)
        var count = 0
        while true {
            let word = line.next()
            if word.isEmpty { break }
            switch count {
            case 0: flags = word
            case 1: exptime = word
            case 2: length = word
            case 3 where hasUnique: unique = word
            default: break
            }
            ends = (word, ends.0, ends.1)
            count &+= 1
        }
        isQuiet = line.isNoreply(ends.0)
        let numbers = count &- (isQuiet ? 1 : 0)
        lacksUnique = hasUnique && numbers < 4
        guard numbers > (hasUnique ? 4 : 3) else { return }
        switch (hasUnique, isQuiet) {
        case (false, false): lastLength = ends.0
        case (true, true): lastLength = ends.2
        default: lastLength = ends.1
        }
    }
}
