// The messages that members exchange.

public import Primitives

extension SWIMInstance {
    /// A message from one member to another.
    ///
    /// Push-pulls and stream pings must go over a stream. Other messages fit in one datagram, but
    /// may also be sent over a stream.
    public struct Message: Equatable, Sendable {
        /// The sender's ID.
        public var sender: NodeID
        /// The sender's boot ID.
        public var bootID: UInt64
        /// The sender's cluster ID, or 0 if the sender does not know it yet.
        public var cluster: UInt64
        /// The amount of data that the sender stores, in a unit chosen by the caller.
        public var stored: UInt32
        /// The content.
        public var body: Body
        /// The membership updates piggybacked on the message.
        ///
        /// A push-pull carries every member that the sender knows, starting with the sender itself.
        public var updates: [Update]

        /// Creates a message.
        public init(
            sender: NodeID, bootID: UInt64, cluster: UInt64 = 0, stored: UInt32 = 0, body: Body,
            updates: [Update] = []
        ) {
            self.sender = sender
            self.bootID = bootID
            self.cluster = cluster
            self.stored = stored
            self.body = body
            self.updates = updates
        }
    }

    /// The content of a message.
    public enum Body: Equatable, Sendable {
        /// Asks `target` for an ack. Any other node that receives the ping does not answer.
        case ping(sequence: UInt64, target: NodeID)
        /// A ping that is sent and answered over a stream, in case datagrams are blocked.
        case streamPing(sequence: UInt64, target: NodeID)
        /// Confirms that the sender, or the target of a ping-request, is alive.
        case ack(sequence: UInt64)
        /// Reports that the sender is alive but got no answer from the target (Lifeguard, section
        /// IV-A).
        case nack(sequence: UInt64)
        /// Asks the receiver to ping `target` on the sender's behalf.
        case pingRequest(sequence: UInt64, target: NodeID, address: Address)
        /// Carries only updates.
        case gossip
        /// Carries the sender's full member list and requests the receiver's.
        case pushPullRequest
        /// Answers ``pushPullRequest`` with the sender's full member list.
        case pushPullResponse
        /// Tells the process with `bootID` to stop, because an earlier process with the same name
        /// is still running.
        ///
        /// The message names the boot ID so that a delayed copy cannot stop a process started
        /// later.
        case nameTaken(bootID: UInt64)
    }
}

extension SWIMInstance.Body {
    /// True if the message must be sent over a stream.
    public var needsStream: Bool {
        switch self {
        case .streamPing, .pushPullRequest, .pushPullResponse: true
        default: false
        }
    }
}
