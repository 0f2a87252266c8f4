// Errors that keep a server from starting.

public import Primitives

/// An error that keeps a server from starting.
public enum RaftError: Error, Equatable, Sendable {
    /// Entries on disk are not consecutive.
    case gapInLog(expected: UInt64, found: UInt64)
    /// An entry on disk has a term higher than the server's current term, or lower than the
    /// previous entry's term.
    case termsOutOfOrder(index: UInt64, term: UInt64)
    /// The record at `offset` was corrupted after it had been written completely.
    case damagedRecord(offset: Int)
    /// A record is intact, but this version cannot read it.
    case unreadableRecord(offset: Int, ProtobufError)
    /// A setting is outside the range in which the protocol works.
    case setting(name: String, value: Int, allowed: ClosedRange<Int>)
}

extension RaftError: CustomStringConvertible {
    /// A message that states the problem and how to fix it.
    public var description: String {
        switch self {
        case .gapInLog(let expected, let found):
            "the log has entry \(found) where \(expected) should be: entries are lost;"
                + " \(Self.remedy)"
        case .termsOutOfOrder(let index, let term):
            "entry \(index) has term \(term), which is out of order; \(Self.remedy)"
        case .damagedRecord(let offset):
            "the record at byte \(offset) was corrupted after it was written; check the disk,"
                + " then \(Self.remedy)"
        case .unreadableRecord(let offset, let error):
            "the record at byte \(offset) cannot be read by this version (\(error)); start the"
                + " version that wrote it, or \(Self.remedy)"
        case .setting(let name, let value, let allowed):
            "\(name) is \(value); it must be from \(allowed.lowerBound) through"
                + " \(allowed.upperBound)"
        }
    }
    /// The advice for a server that has lost its log or vote.
    ///
    /// Such a server cannot safely rejoin under its old ID.
    public static let remedy =
        "remove this node's data directory and let it join again under a new name"
}
