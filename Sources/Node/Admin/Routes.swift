// The admin server's routes. They are all read-only; changes to a node or cluster go through the
// client port.
internal import CacheNode
internal import NIOCore
internal import NIOHTTP1

/// The routes of a node's admin server.
struct Routes: Sendable {
    let node: NodeView
    let history: NodeHistory
    /// The admin server's event loop, on which HTTP requests wait for the node's replies.
    let loop: any EventLoop

    /// The time to wait for the node to answer a query, including any time it spends asking other
    /// nodes.
    private static let timeout = TimeAmount.seconds(3)

    /// Checks a request's method and credentials, and answers it.
    func respond(to request: Request) async -> Response {
        guard request.method == .GET || request.method == .HEAD else {
            return .problem(
                .methodNotAllowed, "only GET and HEAD are allowed", headers: ["Allow": "GET, HEAD"]
            )
        }
        guard let view = await LoginCheck(node: node).view(for: request) else {
            return LoginCheck.refusal
        }
        return await Routes(node: view, history: history, loop: loop).page(for: request)
    }

    private func page(for request: Request) async -> Response {
        switch request.path {
        case "/": return Dashboard.response
        case "/metrics":
            return Response(PrometheusText.text(of: node.metrics), type: PrometheusText.contentType)
        case "/healthz":
            let hanging = node.hangingLoops
            return .verdict(hanging.isEmpty ? nil : "stuck event loops: \(hanging)")
        case "/readyz": return readiness(for: request)
        case "/api/v1/cluster": return await answer(["overview"])
        case "/api/v1/members", "/api/v1/ring", "/api/v1/events", "/api/v1/locks",
            "/api/v1/rebalance", "/api/v1/status":
            return await answer([String(request.path.dropFirst("/api/v1/".count))])
        case "/api/v1/hotkeys": return await answer(["hotkeys"] + request.parameterWords)
        case "/api/v1/history":
            guard let after = Int64(request.encodedParameter("after") ?? "0") else {
                return .problem(.badRequest, "?after= must be a time in milliseconds since 1970")
            }
            return Response(history.json(after: after), type: Response.json)
        case "/api/v1/usage":
            return await answer(["usage", request.encodedParameter("prefix") ?? ""])
        case "/api/v1/why":
            // The node percent-decodes the key itself, because its bytes may not be valid UTF-8.
            guard let key = request.encodedParameter("key") else {
                return .problem(.badRequest, "a percent-encoded ?key=KEY is required")
            }
            return await answer(["why", key])
        default:
            return .problem(
                .notFound,
                "no such page; try /, /metrics, /healthz, /readyz, or /api/v1/ followed by"
                    + " status, cluster, members, ring, rebalance, hotkeys, why, usage, events,"
                    + " locks or history")
        }
    }

    private func readiness(for request: Request) -> Response {
        guard let seconds = UInt32(request.encodedParameter("wait_for_share") ?? "0") else {
            return .problem(.badRequest, "?wait_for_share= must be a number of seconds")
        }
        let isWaiting = node.awaitsShare(seconds: Int(seconds))
        return .verdict(
            node.reasonNotReady ?? (isWaiting ? "the node is still receiving its keys" : nil))
    }

    // MARK: Querying the node

    private func answer(_ words: [String]) async -> Response {
        if let objection = node.objection(to: words) { return .problem(.forbidden, objection) }
        let promise = loop.makePromise(of: UnspokenAnswer.self)
        let timer = loop.scheduleTask(in: Self.timeout) {
            promise.succeed { .unavailable("the node did not answer in time") }
        }
        node.ask(words) { promise.succeed($0) }
        let unspoken = try? await promise.futureResult.get()
        timer.cancel()
        switch unspoken?() {
        case .json(let text): return Response(text, type: Response.json)
        case .refused(let reason): return .problem(.badRequest, reason)
        case .unavailable(let reason): return .problem(.serviceUnavailable, reason)
        case nil: return .problem(.serviceUnavailable, "the node is stopping")
        }
    }
}
