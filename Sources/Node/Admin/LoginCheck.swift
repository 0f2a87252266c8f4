// Authenticates admin requests on nodes that require clients to log in.
internal import CacheNode
internal import NIOHTTP1

/// Admits only users with the `stats` permission, except on the health check paths.
struct LoginCheck: Sendable {
    /// The health check paths, which need no login.
    ///
    /// They reveal almost nothing, and the orchestrators that poll them have no password.
    private static let open = ["/healthz", "/readyz"]

    let node: NodeView

    /// Returns the view of the node that a request's user gets, or nil if it is not admitted.
    func view(for request: Request) async -> NodeView? {
        guard node.asksForUsers, !Self.open.contains(request.path) else { return node }
        return await withCheckedContinuation { continuation in
            node.judge(request.authorization, from: request.clientAddress) {
                continuation.resume(returning: $0)
            }
        }
    }

    /// The response to a request that is not admitted.
    static var refusal: Response {
        Response.problem(
            .unauthorized, "log in with an --auth-file account that has the stats right",
            headers: ["WWW-Authenticate": "Basic realm=\"kiln\", charset=\"UTF-8\""])
    }
}
