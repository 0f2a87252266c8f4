// The members against which the check before a restart tries the new key and certificates.
internal import NodeControl
internal import Placement

/// Other members of the cluster, which the running process passes to its check as lines of text.
struct MembersToGreet {
    /// The most members that are greeted, all at once.
    private static let limit = 64

    private(set) var members: [(name: String?, peer: NodeAddress)] = []

    /// Creates an empty list.
    init() {}

    /// Lists the other members in a node's routing table.
    init(of shared: NodeShared) {
        let others = shared.topology?.members.filter { $0.id != shared.cluster?.member.id } ?? []
        members = others.prefix(Self.limit).map { ($0.name, $0.peer) }
    }

    /// Decodes ``encoded``.
    init(encoded: [UInt8]) {
        for line in String(decoding: encoded, as: UTF8.self).split(separator: "\n") {
            let words = line.split(separator: " ").map(String.init)
            guard words.count == 2, let peer = NodeAddress(text: words[1]) else { continue }
            members.append((words[0], peer))
        }
    }

    /// A line with each member's name and peer address, neither of which can contain a space.
    var encoded: [UInt8] { members.flatMap { "\($0.name ?? "") \($0.peer.text)\n".utf8 } }
}
