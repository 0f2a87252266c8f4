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
            "this node's metadata is too large (\(field): \(count), limit \(limit)); use shorter"
                + " names or a lower weight"
        case .incarnation(let incarnation, let limit):
            "the stored incarnation \(incarnation) exceeds the limit of \(limit), so its file is"
                + " damaged; remove the file and restart the node"
        }
    }
}
