// One client's connection to the admin server.
internal import CacheNode
internal import Logging
internal import NIOCore
internal import NIOHTTP1

/// Answers the requests of one connection, in order.
///
/// The next request is read only when the socket has taken the previous response, so a client that
/// does not read costs little memory.
struct HTTPConnection: Sendable {
    private typealias Responses = NIOAsyncChannelOutboundWriter<HTTPServerResponsePart>

    private let channel: NIOAsyncChannel<HTTPServerRequestPart, HTTPServerResponsePart>

    /// Sets up HTTP on a new channel; must be called on its event loop.
    init(_ channel: any Channel) throws {
        var limits = NIOHTTPDecoderLimitConfiguration()
        limits.maxHeaderFieldSize = AdminServer.headerBytes
        limits.maxHeaderListSize = AdminServer.headerBytes
        limits.maxHeaderFieldCount = AdminServer.headerCount
        let pipeline = channel.pipeline.syncOperations
        try pipeline.configureHTTPServerPipeline(
            withPipeliningAssistance: false, withErrorHandling: false,
            withEncoderConfiguration: HTTPResponseEncoder.Configuration(),
            withDecoderLimitConfiguration: limits)
        // Add the idle handlers after the decoder, so that an incomplete request header does not
        // reset the idle timeout.
        try pipeline.addHandlers(
            IdleStateHandler(allTimeout: AdminServer.idleTimeout), IdleCloser())
        self.channel = try NIOAsyncChannel(
            wrappingChannelSynchronously: channel,
            configuration: .init(isOutboundHalfClosureEnabled: true))
    }

    /// Serves the connection until it is closed.
    func serve(_ routes: Routes, _ logger: Logger) async {
        let address = channel.channel.remoteAddress?.ipAddress
        let hosts = HostCheck(
            names: routes.node.httpHosts(
                listeningAt: channel.channel.parent?.localAddress?.ipAddress))
        do {
            try await channel.executeThenClose { requests, responses in
                do {
                    for try await case .head(let head) in requests {
                        let response =
                            if let refusal = hosts.refusal(of: head) { refusal } else {
                                await routes.respond(to: Request(head, from: address))
                            }
                        try await Self.write(response, answering: head, to: responses)
                        if head.isLast { break }
                    }
                } catch is HTTPParserError {
                    let head = HTTPResponseHead(
                        version: .http1_1, status: .badRequest,
                        headers: ["Connection": "close", "Content-Length": "0"])
                    try await responses.write(contentsOf: [.head(head), .end(nil)])
                }
                // Closing at once would discard a response that is still being sent.
                responses.finish()
                try await channel.channel.closeFuture.get()
            }
        } catch {
            logger.trace("an admin connection failed: \(error)")
        }
    }

    private static func write(
        _ response: Response, answering request: HTTPRequestHead, to responses: Responses
    ) async throws {
        var head = response.head
        if request.isLast {
            head.headers.add(name: "Connection", value: "close")
        } else if request.version == .http1_0 {
            head.headers.add(name: "Connection", value: "keep-alive")
        }
        let body = ByteBuffer(string: request.method == .HEAD ? "" : response.body)
        try await responses.write(contentsOf: [.head(head), .body(.byteBuffer(body)), .end(nil)])
    }
}

extension HTTPRequestHead {
    /// True if the connection closes after the response.
    ///
    /// The parser stops for good at a request for another protocol, even if the server declines.
    fileprivate var isLast: Bool {
        !isKeepAlive || method == .CONNECT || headers.contains(name: "upgrade")
    }
}

/// Closes a connection when the `IdleStateHandler` before it reports a timeout.
private final class IdleCloser: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard event is IdleStateHandler.IdleStateEvent else {
            return context.fireUserInboundEventTriggered(event)
        }
        context.close(promise: nil)
    }
}
