// The messages between a node that restarts in place and the nodes that send it requests.
//
//     restarting node             other node
//     notice ───────────────────▶
//            ◀─────────────────── noticed
//     hold ─────────────────────▶ sends no more requests, and waits for those in flight
//            ◀─────────────────── holding
//     the link closes, and is opened again to the successor
//            ◀─────────────────── holding
//     serving ──────────────────▶ sends the requests that have waited
internal import Primitives

/// The one-byte payload of a ``PeerFrame/Kind/restart`` frame.
enum RestartSignal: UInt8, Sendable {
    /// A restart is coming; the reply shows that the link is alive.
    case notice = 1
    case noticed
    /// Send no more requests until the successor serves.
    case hold
    /// No request is in flight on this link, and none follows before ``serving``.
    case holding
    case serving

    init(_ payload: UnsafeRawBufferPointer) throws(PeerFrameError) {
        guard payload.count == 1, let signal = Self(rawValue: payload[0]) else { throw .unreadable }
        self = signal
    }

    /// Sends the signal over a link that this node has opened.
    func send(over link: UnsafeMutablePointer<Link>) {
        PeerFrame(.restart, epoch: 0).encode(with: [rawValue], into: &link.pointee.output.bytes)
    }

    /// Sends the signal over a link that another node has opened.
    func send(to connection: ConnectionNumber, _ responder: inout Responder) {
        responder.replies.append(PeerFrame(.restart, epoch: 0), [rawValue], to: connection)
    }
}
