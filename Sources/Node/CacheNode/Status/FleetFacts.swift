// Merges what the owners know about guests. A guest may be unable to reach the asked node.
internal import Coherence
internal import NodeControl
internal import Primitives

/// The state of the near nodes that are no members.
struct FleetFacts {
    /// A machine whose login is refused, and an owner that refuses it.
    struct Refusal {
        let machine: GuestMachine
        let guest: NodeID
        let owner: String
    }

    /// This node's guests, and those of other owners that report a problem.
    private(set) var guests: [StatusFacts.Node] = []
    private(set) var refusals: [Refusal] = []
    /// The machines that some owner gives no copies, and those that no owner is known to hear.
    private(set) var banned: Set<GuestMachine> = []
    private(set) var vanished: Set<GuestMachine> = []

    var isEmpty: Bool { guests.isEmpty && refusals.isEmpty && banned.isEmpty && vanished.isEmpty }

    init() {}

    /// Merges this node's connected guests with the notes of all owners.
    init(connected: [GuestBook.Entry], notes: [(owner: String, note: GuestNote)]) {
        guests = connected.map { .init(id: $0.id, name: $0.machine.name, load: $0.load) }
        var (ids, present) = (Set(connected.map(\.id)), Set(connected.map(\.machine)))
        for (owner, note) in notes {
            if note.kind != .vanished { present.insert(note.machine) }
            switch note.kind {
            case .troubled:
                guard ids.insert(note.id).inserted else { continue }
                var load = CoherenceMessage.Load()
                (load.concerns, load.health) = (note.concerns, note.health)
                guests.append(.init(id: note.id, name: note.machine.name, load: load))
            case .refused:
                refusals.append(Refusal(machine: note.machine, guest: note.id, owner: owner))
            case .banned: banned.insert(note.machine)
            case .vanished: vanished.insert(note.machine)
            case nil: break
            }
        }
        vanished.subtract(present)
    }
}
