// Violations of the peer protocol.
//
// A peer is trusted with the cluster's data, but it may run another release or be faulty.
// Everything it sends is therefore validated, and cannot trigger an assertion in this module.

/// An invalid frame or a refusal received from another node.
///
/// The link is closed, and the peer is sent ``description``.
public enum PeerFrameError: Error, Equatable, Sendable {
    /// The bytes are not a valid frame.
    case noFrame
    /// The frame has an unexpected kind or size.
    case unexpected(payloadCount: Int)
    /// The frame is not expected on this link.
    case unasked
    /// A request has several commands, which is allowed only for plain reads.
    case severalCommands
    /// A request ends in the middle of a command.
    case cutCommand
    /// A message cannot be decoded.
    case unreadable
    /// A guest has sent something that its account does not allow.
    case forbidden
    /// The peer refused this node for the given reason.
    case refused(String)
}

extension PeerFrameError: CustomStringConvertible {
    /// The reason, as logged and sent to the peer.
    public var description: String {
        switch self {
        case .noFrame: "it does not speak Kiln's peer protocol"
        case .unexpected(let count):
            "it sent a frame of an unexpected kind or size (\(count) bytes)"
        case .unasked: "it sent an unexpected frame"
        case .severalCommands: "its request has more than one command"
        case .cutCommand: "its request is incomplete"
        case .unreadable: "it sent a malformed message"
        case .forbidden: "it sent a message that its account does not allow"
        case .refused(let reason): "it rejected this node: \(reason)"
        }
    }
}
