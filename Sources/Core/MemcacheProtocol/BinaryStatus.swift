// The result of a command of the binary protocol.

/// The status of a response, with memcached's numbers and texts.
public enum BinaryStatus: UInt16, Equatable, Sendable, CaseIterable {
    case success = 0x00
    case notFound = 0x01
    case exists = 0x02
    case tooLarge = 0x03
    case invalidArguments = 0x04
    case notStored = 0x05
    case notNumeric = 0x06
    case authenticationError = 0x20
    case authenticationContinues = 0x21
    case unknownCommand = 0x81
    case outOfMemory = 0x82
    case busy = 0x85
    case temporaryFailure = 0x86

    /// The default response body for this status.
    public var text: StaticString {
        switch self {
        case .success, .authenticationContinues: ""
        case .notFound: "Not found"
        case .exists: "Data exists for key."
        case .tooLarge: "Too large."
        case .invalidArguments: "Invalid arguments"
        case .notStored: "Not stored."
        case .notNumeric: "Non-numeric server-side value for incr or decr"
        case .authenticationError: "Auth failure."
        case .unknownCommand: "Unknown command"
        case .outOfMemory: "Out of memory"
        case .busy: "Busy"
        case .temporaryFailure: "Temporary failure"
        }
    }

    /// Returns the status that corresponds to a text protocol error line, and the line without its
    /// first word.
    ///
    /// Unknown errors map to a temporary failure, because a retry may succeed.
    public static func status(
        ofErrorLine line: UnsafeRawBufferPointer
    ) -> (status: BinaryStatus, text: UnsafeRawBufferPointer) {
        var text = line.prefix { $0 != 13 && $0 != 10 }
        for word in errorWords where text.starts(with: word.utf8) {
            text = text.dropFirst(word.utf8.count)
            break
        }
        let known = errors.first { text.starts(with: $0.0.utf8) }
        return (known?.1 ?? .temporaryFailure, UnsafeRawBufferPointer(rebasing: text))
    }

    private static let errorWords = ["SERVER_ERROR ", "CLIENT_ERROR "]
    private static let errors: [(String, BinaryStatus)] = [
        ("object too large", .tooLarge), ("out of memory", .outOfMemory),
        ("cannot increment", .notNumeric), ("too many", .busy),
    ]
}
