// Another node broke the protocol.
//
// A node is trusted with its cluster's keys, and may still be of another release, or broken: what
// it sends is judged before anything is done with it, and no check of this room's own state depends
// on it.

/// Bytes from another node that no node sends.
///
/// The link ends; the node at its other end is told ``description``.
public enum PeerFrameError: Error, Equatable, Sendable {
    /// The bytes are no frame.
    case noFrame
    /// A frame of a kind, or a length, that nobody asks for.
    case unexpected(payloadCount: Int)
    /// An answer on a link that asks for none.
    case unasked
    /// A request with more than one command, or more than reads.
    case severalCommands
    /// A request whose command does not end with it.
    case cutCommand
    /// A message that can't be decoded.
    case unreadable
    /// The other node's reason for not going on with this one.
    case refused(String)
}

extension PeerFrameError: CustomStringConvertible {
    /// The reason, as the other node and the log are told it.
    public var description: String {
        switch self {
        case .noFrame: "it does not speak the protocol of kiln's nodes"
        case .unexpected(let count): "it sent what no node asks, or \(count) bytes at once"
        case .unasked: "it sent what was not asked for"
        case .severalCommands: "its request is more than one command"
        case .cutCommand: "its request is not whole"
        case .unreadable: "it sent a message that can't be read"
        case .refused(let reason): "it refuses this node: \(reason)"
        }
    }
}
