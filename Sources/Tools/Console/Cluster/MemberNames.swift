public import ToolClient

/// The names of a cluster's members, for reports in which nodes appear by their client addresses.
public struct MemberNames: Equatable, Sendable {
    private var names: [String: String] = [:]

    /// Creates a table of names by client address.
    init(_ names: [String: String] = [:]) { self.names = names }

    /// Asks a node for the names; there are none if it refuses, as a standalone node does.
    ///
    /// - Throws: ``ConsoleError`` if the connection fails or the reply is invalid.
    public init(
        asking client: inout MemcachedClient, at server: ServerTarget
    ) throws(ConsoleError) {
        guard let answer = try client.askIfPossible(["members"]) else { return }
        // A dead member may have had the address of a live one.
        for member in try MembersAnswer(json: answer, from: server).members
        where member.state == "alive" || names[member.client] == nil {
            names[member.client] = member.name
        }
    }

    /// Returns the name of the node at `address`, or else the address.
    subscript(address: String) -> String { names[address] ?? address }
}
