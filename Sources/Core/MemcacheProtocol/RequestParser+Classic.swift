// The classic commands on one key without a data block: incr, decr, touch, delete.

extension RequestParser {
    /// `incr|decr <key> <delta> [noreply]`.
    func arithmetic(
        _ verb: Verb, _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        command.verb = verb
        let argument = keyAndArgument(&line, &command)
        if argument.isEmpty { return ProtocolError(.badFormat) }
        if command.key.count > ProtocolLimits.keyBytes { return ProtocolError(.keyTooLong) }
        guard let number = DecimalNumber.amount(line.base, argument) else {
            return ProtocolError(.invalidDelta)
        }
        command.number = number
        return nil
    }

    /// `touch <key> <exptime> [noreply]`.
    func touch(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        command.verb = .touch
        let argument = keyAndArgument(&line, &command)
        if argument.isEmpty { return ProtocolError(.badFormat) }
        if command.key.count > ProtocolLimits.keyBytes { return ProtocolError(.keyTooLong) }
        guard let exptime = DecimalNumber.seconds(line.base, argument) else {
            return ProtocolError(.invalidExptime)
        }
        command.exptime = exptime
        return nil
    }

    /// Reads a key and one argument, returning an empty range if the argument is missing; extra
    /// words before `noreply` are ignored.
    @inline(__always)
    private func keyAndArgument(
        _ line: inout LineReader, _ command: inout Command
    ) -> Range<Int> {
        command.key = line.next()
        let argument = line.next()
        if !argument.isEmpty {
            command.noreply = line.isNoreply(line.last(from: argument, number: 3))
        }
        return argument
    }

    /// `delete <key> [<time>] [noreply]`; the time is obsolete and is ignored.
    ///
    /// A line with more words is rejected, because it looks like a list of keys, of which memcached
    /// would delete only the first. A key named `noreply` does not suppress the reply. (memcached
    /// mistakes that key for the option and leaves the client waiting.)
    func delete(_ line: inout LineReader, _ command: inout Command) -> ProtocolError? {
        command.verb = .delete
        command.key = line.next()
        if command.key.isEmpty { return ProtocolError(.badFormat) }
        let second = line.next()
        if !second.isEmpty {
            let third = line.next()
            let last = third.isEmpty ? second : line.last(from: third, number: 4)
            command.noreply = line.isNoreply(last)
            if !third.isEmpty && (last != third || !command.noreply) {
                return ProtocolError(.badFormat)
            }
        }
        return command.key.count > ProtocolLimits.keyBytes ? ProtocolError(.keyTooLong) : nil
    }
}
