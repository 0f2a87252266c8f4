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

    /// Returns the response that refuses a request, or nil if the request may proceed.
    func refusal(of request: Request) async -> Response? {
        guard node.asksForUsers, !Self.open.contains(request.path) else { return nil }
        let isAdmitted = await withCheckedContinuation { continuation in
            node.judge(request.authorization, from: request.clientAddress) {
                continuation.resume(returning: $0)
            }
        }
        guard !isAdmitted else { return nil }
        return Response.problem(
            .unauthorized, "log in with an --auth-file account that has the stats right",
            headers: ["WWW-Authenticate": "Basic realm=\"kiln\", charset=\"UTF-8\""])
    }
}
