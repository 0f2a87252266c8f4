// `kiln restart` and `kiln restart status`.
internal import NodeControl
internal import NodeTransport
internal import Primitives
internal import Synchronization

extension ServerAnswer {
    /// Returns the answer to `kiln restart`, which does not wait for the restart.
    var restartAnswer: ControlAnswer {
        let restart = shared.restart
        restart.observers.add(client.pointee.number)
        if words == ["restart", "status"] { return .json(shared.restartStatus.description) }
        guard words.count == 1, let verb = NodeVerb(of: words) else {
            return .refused("restart: it takes no arguments; `restart status` shows the result")
        }
        guard client.pointee.mayAdminister else { return .refused(verb.refusal) }
        guard restart.isSupported else {
            return .refused("restart: this node is embedded in another program")
        }
        guard !shared.isLeaving.load(ordering: .relaxed) else {
            return .unavailable("restart: the node is stopping")
        }
        return restart.ask().map { .json($0.json.description) }
            ?? .unavailable("restart: the node is restarting already")
    }
}
