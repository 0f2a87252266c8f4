// Kiln's own commands for locks, in the style of the meta commands: `ml` acquires and renews, `mu`
// releases.

extension RequestParser {
    /// `ml <name> [T<seconds>] [W<milliseconds>] [O<opaque>]`, `ml <name> C<token> [T<seconds>]`
    /// and `mu <name> C<token>`.
    func lock(
        _ verb: Verb, _ line: inout LineReader, _ command: inout Command
    ) -> ProtocolError? {
        command.verb = verb
        command.key = line.next()
        if command.key.isEmpty { return ProtocolError(.badFormat) }
        if command.key.count > ProtocolLimits.keyBytes { return ProtocolError(.keyTooLong) }
        command.arguments = line.rest()
        while true {
            let word = line.next()
            if word.isEmpty { break }
            let letter = ByteScan.byte(line.base, word.lowerBound)
            if letter >= 127 || command.meta.letters & MetaArguments.bit(letter) != 0 {
                return ProtocolError(.duplicateFlag)
            }
            let argument = Range(uncheckedBounds: (word.lowerBound &+ 1, word.upperBound))
            if let reason = takeLockFlag(letter, argument, line.base, &command) {
                return ProtocolError(reason)
            }
            command.meta.insert(letter)
        }
        let needsToken = verb == .unlock || command.meta.has("C")
        guard needsToken else { return nil }
        let allowed = MetaArguments.bit(UInt8(ascii: "C")) | MetaArguments.bit(UInt8(ascii: "O"))
        let time = verb == .lock ? MetaArguments.bit(UInt8(ascii: "T")) : 0
        guard command.meta.has("C"), command.meta.letters & ~(allowed | time) == 0 else {
            return ProtocolError(.badLockFlags)
        }
        return nil
    }

    private func takeLockFlag(
        _ letter: UInt8, _ argument: Range<Int>, _ base: UnsafeRawPointer, _ command: inout Command
    ) -> ProtocolError.Reason? {
        let number = DecimalNumber.unsigned(base, argument)
        switch letter {
        case UInt8(ascii: "T"):
            guard let number, ProtocolLimits.lockSeconds.contains(number) else {
                return .badLockTime
            }
            command.exptime = Int64(number)
        case UInt8(ascii: "W"):
            guard let number, number <= ProtocolLimits.lockWaitMilliseconds else {
                return .badLockTime
            }
            command.number = number
        case UInt8(ascii: "C"):
            guard let number else { return .badFlagNumber }
            command.meta.compareCAS = number
        case UInt8(ascii: "O"):
            if argument.count >= ProtocolLimits.opaqueBytes { return .opaqueTooLong }
        default: return .invalidFlag
        }
        return nil
    }
}
