/// The reason why a process cannot use the record of its predecessor.
package enum HandoverError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The file cannot be read or erased.
    case unreadable
    /// Another process has used the record.
    case claimed
    /// The bytes are not a whole record.
    case damaged
    /// A newer build wrote the record, in a version that this build cannot read.
    case unknownVersion(UInt64)

    package var description: String {
        switch self {
        case .unreadable: "the previous process's record cannot be read"
        case .claimed: "the previous process's record has been used already"
        case .damaged: "the previous process's record is damaged"
        case .unknownVersion(let version):
            "the previous process's record has version \(version), and this build reads only up to"
                + " \(HandoverRecord.version): stop the node and start it again"
        }
    }
}
