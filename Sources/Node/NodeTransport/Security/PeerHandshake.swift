internal import Glibc
internal import Platform
internal import Primitives
internal import Routing
package import TLS

/// The connecting node's side of the TLS handshake between two nodes.
package enum PeerHandshake {
    /// The maximum number of handshakes that advance in one event loop iteration.
    ///
    /// The limit is low because one RSA signature takes as long as a thousand cache reads.
    package static let limitPerTurn = 4

    /// The state of the handshake.
    package enum Step: Equatable {
        /// The handshake needs more data from the peer.
        case waiting
        /// The handshake is complete.
        case done
        /// The peer does not use TLS.
        case plain
        /// The connection broke for the given reason.
        case failed(String)
        /// One side does not accept the other's key or certificate.
        case rejected(String)
    }

    /// Starts a handshake on a newly opened connection, or returns nil on failure.
    package static func begin(
        _ tls: PeerTLS, _ workspace: TLSWorkspace, _ descriptor: Int32
    ) -> TLSStream? {
        guard let stream = TLSStream(tls.identity.caller, workspace), stream.handshake(descriptor)
        else { return nil }
        return stream
    }

    /// Advances the handshake with the data received so far.
    ///
    /// The peer must be one of `nodes`; an empty list accepts any node.
    package static func step(
        _ tls: PeerTLS, _ stream: TLSStream, _ descriptor: Int32, asOneOf nodes: [String]
    ) -> Step {
        guard stream.hasReceived || PeerTLS.isSession(descriptor) != false else { return .plain }
        var nothing: UInt8 = 0
        let count = withUnsafeMutableBytes(of: &nothing) { stream.receive(descriptor, into: $0) }
        if count == 0 { return .failed("it closed the connection") }
        if count > 0 { return .failed("it sent data before the greeting") }
        guard errno == EAGAIN || errno == EINTR else {
            return errno == EPROTO
                ? .rejected(tls.explanation(of: stream.failure)) : .failed(systemText(errno))
        }
        guard stream.isReady else { return .waiting }
        if let objection = PeerTLS.objection(to: stream, asOneOf: nodes) {
            // Tell the peer why its certificate was rejected, so that it can log the reason too.
            var frame = ByteWriter(capacity: 256)
            PeerFrame(.refused, payloadCount: objection.utf8.count, identifier: 0, epoch: 0)
                .encode(into: &frame)
            frame.append(text: objection)
            _ = stream.send(descriptor, frame.unsafeBytes)
            return .rejected(objection)
        }
        return .done
    }
}
