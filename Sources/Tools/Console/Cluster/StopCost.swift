// Asks what a node's stop would cost, before `kiln leave` or `kiln drain` acts.
public import ToolClient

/// The items that a cluster would lose if one of its nodes stopped now.
public struct StopCost: Decodable, Sendable {
    let node: String
    let lostShare: Double
    let reason: String?

    /// Asks a server about a node, or about itself; nil if nothing would be lost or it cannot say.
    ///
    /// - Throws: ``ConsoleError`` if the connection fails or the reply is invalid.
    public init?(
        of node: String?, asking client: inout MemcachedClient, at server: ServerTarget
    ) throws(ConsoleError) {
        let answer: [UInt8]
        do {
            answer = try client.ask(["leave", "plan"] + (node.map { [$0] } ?? []))
        } catch {
            // A refusal meets the command itself, too.
            guard case .refused = error else { throw error }
            return nil
        }
        try self.init(json: answer, from: server)
        if reason == nil { return nil }
    }

    /// A sentence that gives the loss and its reason.
    public var text: String {
        "when \(printable(node)) stops, about \(percentage(lostShare)) of all items are lost: "
            + printable(reason ?? "")
    }
}
