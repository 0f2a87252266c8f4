// Handles invalid lines, forbidden commands and data blocks that must be discarded.
internal import MemcacheProtocol

extension Connection {
    /// The maximum number of consecutive unknown commands or empty lines from a client.
    ///
    /// The client's count drops by one each second.
    private static let errorLimit = 32

    /// Decides how to handle a line that the parser rejected.
    ///
    /// - Returns: The error to report. After too many unknown commands, the error closes the
    ///   connection. Commands with bad arguments do not count, since applications may retry them.
    ///   An oversized value deletes the old item, so a client without write access gets a
    ///   permission error instead.
    mutating func handleParseError(
        _ error: ProtocolError, _ command: Command, in bytes: UnsafeRawBufferPointer,
        at second: UInt32
    ) -> ProtocolError {
        switch error.reason {
        case .valueTooLarge:
            let refusal = limits?.refusal(of: command, in: bytes, isContinuing: false)
            return refusal == nil ? error : ProtocolError(.forbidden, error.recovery)
        case .unknownCommand, .emptyLine:
            guard !isPeer, countError(at: second) > Self.errorLimit else { return error }
            return ProtocolError(error.reason, .close)
        default: return error
        }
    }

    /// Counts an unknown command or empty line, and returns how many have arrived in a row.
    private mutating func countError(at second: UInt32) -> Int {
        let forgiven = Int(second &- errorSecond)
        errorSecond = second
        let count = max(0, Int(errorCount) - forgiven) + 1
        errorCount = UInt8(truncatingIfNeeded: count)
        needsPermissionCheck = true
        return count
    }

    /// Checks the client's permission for a valid command and resets the count of invalid lines.
    ///
    /// - Returns: The error if the command is forbidden.
    @inline(never)
    mutating func checkPermission(
        _ command: Command, in bytes: UnsafeRawBufferPointer
    ) -> ProtocolError? {
        errorCount = 0
        guard let limits else {
            needsPermissionCheck = false
            return nil
        }
        return limits.refusal(of: command, in: bytes, isContinuing: continuing != nil)
    }

    /// Discards the received part of a rejected command's data block.
    ///
    /// - Returns: The number of bytes discarded, and whether the block is well formed so far. If
    ///   its terminator is missing, the following input cannot be parsed.
    mutating func swallow(_ bytes: UnsafeRawBufferPointer) -> (count: Int, isWhole: Bool) {
        let left = swallowBytes
        let part = min(left, bytes.count)
        swallowBytes = left - part
        if part == left { phase = .commands }
        // Binary protocol values have no line terminator.
        guard part > left - 2, !isPeer, detectedProtocol == .text else { return (part, true) }
        return (part, (left < 2 || bytes[left - 2] == 13) && (part < left || bytes[left - 1] == 10))
    }
}
