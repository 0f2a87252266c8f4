// Authenticates admin requests on nodes that require clients to log in.
internal import CacheNode
internal import HTTPTypes
internal import Hummingbird
internal import NIOCore

/// Admits only users with the `stats` permission, except on the health check paths.
struct LoginCheck: RouterMiddleware {
    typealias Context = PageContext

    /// The paths that need no login, because they reveal almost nothing and the orchestrators that
    /// poll them have no password.
    private static let open = ["/healthz", "/readyz"]

    let node: NodeView
    let loop: any EventLoop

    func handle(
        _ request: Request, context: Context,
        next: (Request, Context) async throws -> Response
    ) async throws -> Response {
        guard node.asksForUsers, !Self.open.contains(request.uri.path) else {
            return try await next(request, context)
        }
        let promise = loop.makePromise(of: Bool.self)
        node.judge(request.headers[.authorization], from: context.clientAddress) {
            promise.succeed($0)
        }
        guard try await promise.futureResult.get() else {
            return Reply.problem(
                .unauthorized, "log in as a user of the node's --auth-file with the right stats",
                headers: [.wwwAuthenticate: "Basic realm=\"kiln\", charset=\"UTF-8\""])
        }
        return try await next(request, context)
    }
}
