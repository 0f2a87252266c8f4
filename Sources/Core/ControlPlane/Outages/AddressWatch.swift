// Decides when the cluster discards the items of a client address (`--after-outage`).
//
// 1. An address closes when its process has left the table and is gone. Discarding then protects
//    the clients that fail over to other nodes.
// 2. It reopens when a new process appears there. Discarding then makes it come back empty. This
//    precedes the admission, which can take much longer. Discarding needs the clients' hash, so
//    the address also hides all older values if it has clients that drop writes.
// 3. The same process coming back reopens nothing: a memcached that was cut off keeps its items.

import Placement
import Primitives
import SWIM

/// Compares the processes that gossip shows with those that the replicated state knows.
struct AddressWatch {
    private let topology: Topology
    private let book: AddressBook
    /// All processes in gossip, including this node's.
    private let processes: [SWIMInstance.Member]

    /// Takes a node's view; nil if its cluster discards nothing.
    init?(_ node: ControlPlaneInstance) {
        guard let topology = node.topology, topology.ring.afterOutage != .keep else { return nil }
        (self.topology, book) = (topology, node.state.addresses)
        processes = [node.swim.myself] + node.swim.members
    }

    /// Returns a command for the next address whose items must be discarded.
    ///
    /// `keepsOpen` returns true for a process that has taken over its predecessor's clients.
    func next(keepsOpen: (SWIMInstance.Member) -> Bool) -> Command? {
        let opened = processes.filter { $0.status == .alive && !keepsOpen($0) }.compactMap(reopened)
        return opened.first ?? book.entries.compactMap(closed).first
    }

    /// Returns the command for the address that a process reopens, if that costs any items.
    func reopened(by process: SWIMInstance.Member) -> Command? {
        guard var member = Member(process) else { return nil }
        for previous in book.predecessors(of: member, in: topology) {
            (member.id, member.name) = (previous.id, previous.name)
            let keys = AddressKeys(of: member, in: topology)
            let hides = book.dropsWrites(at: previous.id) && keys.mayBeListed
            guard hides || keys.areDiscarded else { continue }
            return .discardItems(
                ClientAddress(member, isOpen: true),
                keys.areDiscarded ? topology.ring.afterOutage : .keep,
                hidingAt: hides ? process.id : nil)
        }
        return nil
    }

    /// Returns the command for an address whose process has just gone, if that costs any items.
    private func closed(_ entry: ClientAddress) -> Command? {
        guard entry.isOpen,
            !processes.contains(where: { process in
                process.status.isLive
                    && (process.id == entry.member.id
                        || process.metadata.client.text == entry.member.client.text)
            })
        else { return nil }
        var member = entry.member
        let process = processes.first { $0.id == member.id }?.metadata
        // Clients hash by the configured weight, and a drain has set the table's to 0.
        member.weight = process.map { min(Int($0.weight), Member.weightLimit) } ?? member.weight
        guard AddressKeys(of: member, in: topology).areDiscarded else { return nil }
        return .discardItems(ClientAddress(member, isOpen: false), topology.ring.afterOutage)
    }
}
