// Client protocol errors, each with its reply and a way to find the next command.

/// A protocol violation by a client.
///
/// ``reply`` is sent to the client, and ``description`` is written to the log.
public struct ProtocolError: Error, Equatable, Sendable {
    /// The kind of error in the line.
    public enum Reason: UInt8, Equatable, Sendable, CaseIterable {
        case unknownCommand, emptyLine, wrongWordCount, badFormat, keyTooLong, badNumber, badLength
        case invalidExptime, invalidDelta, valueTooLarge, badDataBlock
        case duplicateFlag, invalidFlag, invalidOrDuplicateFlag, badFlagNumber
        case tooManyFlags, strayWord, keyNotBase64, opaqueTooLong
        case invalidSetMode, invalidArithmeticMode, invalidDeltaFlag, invalidInitialFlag
        case lineTooLong, binaryProtocol, httpRequest, proxyHeader
        case badLockTime, badLockFlags
        case forbidden
    }

    /// The strategy for finding the next command after an error.
    public enum Recovery: UInt8, Equatable, Sendable {
        /// The next command starts after ``Command/lineCount`` bytes.
        case skipLine
        /// A data block of ``Command/valueCount`` bytes and a line end follow; they are skipped.
        case skipValue
        /// The start of the next command is unknown: send the reply, then close the connection.
        case close
    }

    /// The kind of error in the line.
    public let reason: Reason

    /// The strategy for finding the next command.
    public let recovery: Recovery

    /// Creates an error; by default, parsing resumes at the next line.
    @inlinable
    public init(_ reason: Reason, _ recovery: Recovery = .skipLine) {
        self.reason = reason
        self.recovery = recovery
    }

    /// True if the data block after the line has to be skipped.
    public var swallowsValue: Bool { recovery == .skipValue }

    /// True if the connection has to be closed once the reply is sent.
    public var closes: Bool { recovery == .close }

    /// The error reply in memcached 1.6's wording, without the line ending; empty if no reply is
    /// sent.
    ///
    /// The reply is not sent if ``Command/noreply`` is set, because `noreply` in a classic command
    /// also suppresses errors.
    public var reply: StaticString {
        switch reason {
        case .unknownCommand, .wrongWordCount: "ERROR"
        case .emptyLine, .badFormat, .keyTooLong, .badNumber, .badLength, .strayWord:
            "CLIENT_ERROR bad command line format"
        case .invalidExptime: "CLIENT_ERROR invalid exptime argument"
        case .invalidDelta: "CLIENT_ERROR invalid numeric delta argument"
        case .valueTooLarge: "SERVER_ERROR object too large for cache"
        case .badDataBlock: "CLIENT_ERROR bad data chunk"
        case .duplicateFlag: "CLIENT_ERROR duplicate flag"
        case .invalidFlag: "CLIENT_ERROR invalid flag"
        case .invalidOrDuplicateFlag: "CLIENT_ERROR invalid or duplicate flag"
        case .badFlagNumber: "CLIENT_ERROR bad token in command line format"
        case .tooManyFlags: "CLIENT_ERROR options flags are too long"
        case .keyNotBase64: "CLIENT_ERROR error decoding key"
        case .opaqueTooLong: "CLIENT_ERROR opaque token too long"
        case .invalidSetMode: "CLIENT_ERROR invalid mode for ms M token"
        case .invalidArithmeticMode: "CLIENT_ERROR invalid mode for ma M token"
        case .invalidDeltaFlag: "CLIENT_ERROR invalid numeric delta value"
        case .invalidInitialFlag: "CLIENT_ERROR invalid numeric initial value"
        case .badLockTime:
            "CLIENT_ERROR a lock takes T1 to T86400 seconds and W0 to W3600000 milliseconds"
        case .badLockFlags:
            "CLIENT_ERROR mu takes C<token>; ml takes T and W, or C<token> and T to renew"
        case .forbidden: "CLIENT_ERROR this user may not do that"
        case .lineTooLong: "CLIENT_ERROR line too long"
        case .binaryProtocol, .httpRequest, .proxyHeader: ""
        }
    }
}

extension ProtocolError: CustomStringConvertible {
    /// A description of the client's error, for the log.
    public var description: String {
        switch reason {
        case .unknownCommand: "unknown command; the first word is not one this server implements"
        case .emptyLine: "a line without a command"
        case .wrongWordCount: "too few or too many words for this command"
        case .badFormat: "the line is malformed for this command"
        case .keyTooLong: "the key is longer than \(ProtocolLimits.keyBytes) bytes"
        case .badNumber: "a number in the line is invalid"
        case .badLength:
            "the data block's length is not a number from 0 to \(ProtocolLimits.declaredValueBytes)"
        case .invalidExptime: "the expiry time is not a number"
        case .invalidDelta: "the amount to add or subtract is not a 64-bit unsigned number"
        case .valueTooLarge: "the value is larger than the item size limit; raise it with -I"
        case .badDataBlock: "the data block does not match its declared length; disconnecting"
        case .duplicateFlag: "a meta flag was given twice or is not an ASCII character"
        case .invalidFlag: "unknown meta flag"
        case .invalidOrDuplicateFlag: "a meta flag is unknown, was given twice or has a bad value"
        case .badFlagNumber: "a meta flag's value is not a number"
        case .tooManyFlags: "a meta command has more than \(ProtocolLimits.metaWords) words"
        case .strayWord: "a meta flag does not begin with a letter"
        case .keyNotBase64: "the key is flagged as base64 but is not canonical base64"
        case .opaqueTooLong: "the opaque token is longer than \(ProtocolLimits.opaqueBytes) bytes"
        case .invalidSetMode: "the mode of ms must be one of E, A, P, R, S"
        case .invalidArithmeticMode: "the mode of ma must be one of I, D, +, -"
        case .invalidDeltaFlag: "the delta of ma (D) is not a 64-bit unsigned number"
        case .invalidInitialFlag: "the initial value of ma (J) is not a 64-bit unsigned number"
        case .badLockTime: "a lock's time to live (T) or wait (W) is out of range"
        case .badLockFlags: "a lock's token (C) is missing, or is combined with an invalid flag"
        case .forbidden: "the user's account does not allow this command, or this key"
        case .lineTooLong: "no line end within \(ProtocolLimits.lineBytes) bytes; disconnecting"
        case .binaryProtocol:
            "a command starts with byte 0x80: the binary protocol is not enabled; disconnecting"
        case .httpRequest: "an HTTP request on the cache's port; disconnecting"
        case .proxyHeader:
            "the PROXY protocol is not supported: turn off send-proxy; disconnecting"
        }
    }
}
