// The admin server's routes. They are all read-only; changes to a node or cluster go through the
// client port.
internal import CacheNode
internal import HTTPTypes
internal import Hummingbird
internal import HummingbirdCore
internal import NIOCore

/// The routes of a node's admin server.
struct Routes: Sendable {
    let node: NodeView
    let history: NodeHistory
    /// The loop on which requests wait for the node's answers.
    let loop: any EventLoop

    /// The time to wait for the node to answer a query, including any time it spends asking other
    /// nodes.
    private static let patience = TimeAmount.seconds(3)

    /// The responder that routes and handles requests.
    var responder: some HTTPResponder<PageContext> {
        let router = Router(context: PageContext.self, options: .autoGenerateHeadEndpoints)
        router.add(middleware: Manners())
        router.add(middleware: LoginCheck(node: node, loop: loop))
        router.get("/") { _, _ in Dashboard.response }
        router.get("/metrics") { _, _ in
            Reply.text(PrometheusText.text(of: node.metrics), type: PrometheusText.contentType)
        }
        router.get("/healthz") { _, _ in
            let hanging = node.hangingLoops
            return Reply.verdict(hanging.isEmpty ? nil : "event loops hang: \(hanging)")
        }
        router.get("/readyz") { _, _ in Reply.verdict(node.reasonNotReady) }
        router.get("/api/v1/cluster") { _, _ in await answer(["overview"]) }
        for verb in ["members", "ring", "events", "locks", "rebalance"] {
            router.get("/api/v1/\(verb)") { _, _ in await answer([verb]) }
        }
        router.get("/api/v1/hotkeys") { request, _ in
            await answer(["hotkeys"] + request.parameterWords)
        }
        router.get("/api/v1/history") { request, _ in
            let word = request.encodedParameter("after") ?? "0"
            guard let after = Int64(word) else {
                return Reply.problem(.badRequest, "?after=N is a time in milliseconds since 1970")
            }
            return Reply.text(history.json(after: after), type: Reply.json)
        }
        router.get("/api/v1/usage") { request, _ in
            await answer(["usage", request.encodedParameter("prefix") ?? ""])
        }
        router.get("/api/v1/why") { request, _ in
            // The node percent-decodes the key itself, because its bytes may not be valid UTF-8.
            guard let key = request.encodedParameter("key") else {
                return Reply.problem(.badRequest, "?key=KEY is missing, percent-encoded")
            }
            return await answer(["why", key])
        }
        return router.buildResponder()
    }

    // MARK: Querying the node

    private func answer(_ words: [String]) async -> Response {
        let promise = loop.makePromise(of: UnspokenAnswer.self)
        let timeout = loop.scheduleTask(in: Self.patience) {
            promise.succeed { .unavailable("the node did not answer in time") }
        }
        node.ask(words) { promise.succeed($0) }
        let unspoken = try? await promise.futureResult.get()
        timeout.cancel()
        switch unspoken?() {
        case .json(let text): return Reply.text(text, type: Reply.json)
        case .refused(let reason): return Reply.problem(.badRequest, reason)
        case .unavailable(let reason): return Reply.problem(.serviceUnavailable, reason)
        case nil: return Reply.problem(.serviceUnavailable, "the node is stopping")
        }
    }
}
