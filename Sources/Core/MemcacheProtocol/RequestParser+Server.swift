// Parses server commands, which have no key. Only numeric arguments are parsed here. The code that
// executes a command parses its other arguments.

extension RequestParser {
    /// Parses the commands whose verb has at most eight bytes and that do not operate on an item.
    @inline(never)
    func shortServerVerb(
        _ word: Range<Int>, _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        switch line.packed(word) {
        case VerbWord.version: return words(of: .version, &line, &command)
        case VerbWord.stats: return words(of: .stats, &line, &command)
        case VerbWord.quit: return words(of: .quit, &line, &command)
        case VerbWord.shutdown: return words(of: .shutdown, &line, &command)
        case VerbWord.slabs:
            let error = words(of: .slabs, &line, &command)
            // Only `slabs automove` supports noreply.
            if !firstWord(line, command, is: "automove") { command.noreply = false }
            return error
        case VerbWord.watch: return words(of: .watch, &line, &command)
        case VerbWord.lru: return words(of: .lru, atLeast: 1, &line, &command)
        case VerbWord.extstore: return words(of: .extstore, atLeast: 1, &line, &command)
        case VerbWord.config: return config(&line, &command)
        case VerbWord.lock: return lock(.lock, &line, &command)
        case VerbWord.unlock: return lock(.unlock, &line, &command)
        case VerbWord.kiln: return words(of: .kiln, atLeast: 1, &line, &command)
        default: return unknown(word, line, &command)
        }
    }

    /// Parses commands with verbs of more than eight bytes.
    @inline(never)
    func longVerb(
        _ word: Range<Int>, _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        if line.matches(word, "flush_all") { return flushAll(&line, &command) }
        if line.matches(word, "verbosity") { return verbosity(&line, &command) }
        if line.matches(word, "cache_memlimit") { return memoryLimit(&line, &command) }
        if line.matches(word, "lru_crawler") {
            let error = words(of: .lruCrawler, &line, &command)
            command.noreply = false
            return error
        }
        if line.matches(word, "misbehave") { return words(of: .misbehave, &line, &command) }
        if line.matches(word, "refresh_certs") { return words(of: .refreshCerts, &line, &command) }
        return unknown(word, line, &command)
    }

    /// `flush_all [<delay>] [noreply]`.
    private func flushAll(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        if let error = words(of: .flushAll, &line, &command) { return error }
        line.cursor = command.arguments.lowerBound
        let first = line.next()
        let hasDelay = command.noreply ? !line.next().isEmpty : !first.isEmpty
        guard hasDelay else { return nil }
        guard let delay = DecimalNumber.seconds(line.base, first) else {
            return ProtocolError(.invalidExptime)
        }
        command.exptime = delay
        return nil
    }

    /// `verbosity <level> [noreply]`.
    private func verbosity(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        if let error = words(of: .verbosity, &line, &command) { return error }
        line.cursor = command.arguments.lowerBound
        guard let level = DecimalNumber.narrow(line.base, line.next()) else {
            return ProtocolError(.badNumber)
        }
        command.number = UInt64(level)
        return nil
    }

    /// `cache_memlimit <MiB> [noreply]`.
    private func memoryLimit(
        _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        if let error = words(of: .cacheMemlimit, atLeast: 1, &line, &command) {
            return error
        }
        line.cursor = command.arguments.lowerBound
        guard let megabytes = DecimalNumber.narrow(line.base, line.next()) else {
            return ProtocolError(.wrongWordCount)
        }
        command.number = UInt64(megabytes)
        return nil
    }

    /// Parses `config get cluster`, which clients of cloud caches send to discover the nodes.
    private func config(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        if let error = words(of: .configGet, atLeast: 2, atMost: 2, &line, &command) {
            return error
        }
        line.cursor = command.arguments.lowerBound
        guard line.matches(line.next(), "get"), line.matches(line.next(), "cluster") else {
            return ProtocolError(.unknownCommand)
        }
        return nil
    }

    /// Records the words after `verb`, and whether the last of them is `noreply`.
    private func words(
        of verb: Verb, atLeast fewest: Int = 0, atMost most: Int = .max,
        _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        command.verb = verb
        command.arguments = line.rest()
        var count = 0
        var last = line.next()
        while !last.isEmpty {
            count &+= 1
            let word = line.next()
            if word.isEmpty { break }
            last = word
        }
        if count < fewest || count > most { return ProtocolError(.wrongWordCount) }
        switch verb {
        case .version, .stats, .quit, .shutdown, .misbehave, .configGet, .kiln: break
        default: command.noreply = line.isNoreply(last)
        }
        return nil
    }

    /// Returns true if the first word after the verb is `text`.
    private func firstWord(
        _ line: LineReader, _ command: Command, is text: StaticString
    ) -> Bool {
        var copy = line
        copy.cursor = command.arguments.lowerBound
        return line.matches(copy.next(), text)
    }

    /// memcached treats a line shorter than this, including its line ending, as incomplete.
    private static let shortestLine = 4

    /// Handles a line whose first word is not a known command.
    ///
    /// The line may be a client's mistake, an HTTP request that a malicious page made a browser
    /// send, or a PROXY protocol header. In the last two cases the connection is closed, because
    /// every later reply would be matched to the wrong request. Version 1 of the PROXY header
    /// starts with `PROXY`, and version 2 contains the line `QUIT`.
    private func unknown(
        _ word: Range<Int>, _ line: LineReader, _ command: inout Command
    ) -> ProtocolError {
        if command.lineCount < Self.shortestLine { return ProtocolError(.emptyLine) }
        if line.matches(word, "POST") || line.matches(word, "Host:") {
            return ProtocolError(.httpRequest, .close)
        }
        if line.matches(word, "PROXY") || line.matches(word, "QUIT") {
            return ProtocolError(.proxyHeader, .close)
        }
        var rest = line
        var last = word
        while true {
            let next = rest.next()
            if next.isEmpty { break }
            last = next
        }
        let scheme = Range(uncheckedBounds: (last.lowerBound, last.lowerBound &+ 5))
        if word.count >= 2 && last.count >= 5 && line.matches(scheme, "HTTP/") {
            return ProtocolError(.httpRequest, .close)
        }
        if let recovery = recoveryForDataBlock(word, line, &command) {
            return ProtocolError(.unknownCommand, recovery)
        }
        command.noreply = line.isNoreply(last)
        return ProtocolError(.unknownCommand)
    }
}
