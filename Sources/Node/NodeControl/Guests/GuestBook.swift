// Every guest has a link to every owner, so each owner can list them without asking another node.
package import Coherence
internal import NodeTransport
package import Primitives
internal import Routing

/// The guests whose lease links this node serves; `-c` limits their number.
package final class GuestBook: Sendable {
    /// One guest.
    package struct Entry: Sendable {
        package let id: NodeID
        package let name: String
        let address: String
        let account: String?
        /// The guest's latest report.
        package fileprivate(set) var load = CoherenceMessage.Load().ofGuest
        /// The number of its lease links, of which all but one are about to close.
        fileprivate var links = 0

        package init(_ id: NodeID, name: String, address: String, account: String?) {
            (self.id, self.name, self.address, self.account) = (id, name, address, account)
        }
    }

    /// The connections that this node passes on for its guests.
    package let tunnels = Tunnels()
    private let entries = Mutex<[NodeID: Entry]>([:])

    package var isEmpty: Bool { entries.withLock { $0.isEmpty } }

    /// All guests, by name.
    package var all: [Entry] {
        entries.withLock { Array($0.values) }.sorted { ($0.name, $0.id) < ($1.name, $1.id) }
    }

    package func name(of id: NodeID) -> String? { entries.withLock { $0[id]?.name } }

    package func addLink(of guest: Entry) {
        entries.withLock { $0[guest.id, default: guest].links += 1 }
    }

    package func removeLink(of id: NodeID) {
        entries.withLock { entries in
            entries[id]?.links -= 1
            if entries[id]?.links == 0 { entries[id] = nil }
        }
    }

    package func record(_ load: CoherenceMessage.Load, of id: NodeID) {
        entries.withLock { $0[id]?.load = load }
    }

    /// The list for `kiln members`.
    var json: [JSONText] {
        all.map { guest in
            var json = JSONText()
            json.add("name", guest.name)
            json.add("address", guest.address)
            json.add("account", optional: guest.account)
            return json
        }
    }
}
