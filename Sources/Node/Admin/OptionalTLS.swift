// Serves HTTP and HTTPS on one port, so that health checks need no certificates and passwords can
// still be encrypted.
internal import CacheNode
internal import NIOCore
internal import TLS

/// Encrypts a connection if it begins with a TLS handshake, and closes it if its kind is refused.
final class OptionalTLS: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private enum State {
        case undecided(NodeView.Transports)
        case plaintext
        case encrypted(TLSStream)
        case refused
    }

    /// The first byte of a handshake record (RFC 8446, section 5.1), which starts no HTTP request.
    private static let handshake: UInt8 = 22

    private var state: State

    init(_ transports: NodeView.Transports) { state = .undecided(transports) }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let bytes = unwrapInboundIn(data).readableBytesView
        if case .undecided(let transports) = state, let first = bytes.first {
            state = Self.state(after: first, transports)
        }
        switch state {
        case .undecided, .plaintext: context.fireChannelRead(data)
        case .encrypted(let stream): receive(Array(bytes), stream, context)
        case .refused: context.close(promise: nil)
        }
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard case .encrypted(let stream) = state else {
            return context.write(data, promise: promise)
        }
        guard let records = stream.encrypt(Array(unwrapOutboundIn(data).readableBytesView)) else {
            promise?.fail(ChannelError.ioOnClosedChannel)
            return context.close(promise: nil)
        }
        context.write(wrapOutboundOut(ByteBuffer(bytes: records)), promise: promise)
    }

    private static func state(after first: UInt8, _ transports: NodeView.Transports) -> State {
        guard first == handshake, let tls = transports.tls else {
            return transports.allowsPlaintext ? .plaintext : .refused
        }
        return TLSStream(tls, TLSWorkspace()).map { .encrypted($0) } ?? .refused
    }

    private func receive(_ bytes: [UInt8], _ stream: TLSStream, _ context: ChannelHandlerContext) {
        let plain = stream.decrypt(bytes)
        let replies = stream.takeOutput()
        if !replies.isEmpty {
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: replies)), promise: nil)
        }
        guard let plain else { return context.close(promise: nil) }
        if !plain.isEmpty { context.fireChannelRead(wrapInboundOut(ByteBuffer(bytes: plain))) }
    }
}
