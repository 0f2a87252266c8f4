// Errors that keep an instance from starting.

/// An error that keeps an instance from starting.
public enum SWIMError: Error, Equatable, Sendable {
    /// A setting is outside the range in which the protocol works.
    case setting(name: String, value: Int, allowed: ClosedRange<Int>)
    /// The node's own metadata exceeds the limits that other members enforce.
    case metadata(field: String, count: Int, limit: Int)
    /// The stored incarnation is too high to be incremented.
    case incarnation(UInt64, limit: UInt64)
}

extension SWIMError: CustomStringConvertible {
    /// A message that states the problem and how to fix it.
    public var description: String {
        switch self {
        case .setting(let name, let value, let allowed):
            "\(name) is \(value); it must be from \(allowed.lowerBound) through"
                + " \(allowed.upperBound)"
        case .metadata(let field, let count, let limit):
            "this node's \(field) has \(count), at most \(limit) fits into a datagram; use shorter"
                + " names, or a lower weight"
        case .incarnation(let incarnation, let limit):
            "the stored incarnation is \(incarnation), the highest is \(limit); the file that holds"
                + " it is damaged: remove it and start again"
        }
    }
}
