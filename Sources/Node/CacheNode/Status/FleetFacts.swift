// Merges what the owners know about guests. A guest may be unable to reach the asked node.
internal import Coherence
internal import NodeControl
internal import Primitives

/// The state of the near nodes.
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
        var places = Dictionary(uniqueKeysWithValues: zip(connected.map(\.id), connected.indices))
        var present = Set(connected.map(\.machine))
        for (owner, note) in notes {
            if note.kind != .vanished { present.insert(note.machine) }
            switch note.kind {
            case .troubled:
                let place = places[note.id] ?? guests.count
                if place == guests.count {
                    guests.append(.init(id: note.id, name: note.machine.name))
                }
                places[note.id] = place
                guests[place].add(note)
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

extension StatusFacts.Node {
    /// Adds the problems in another owner's report of this guest.
    ///
    /// The worse report counts, because an owner keeps the last one of a guest that is cut off from
    /// it until the link times out.
    fileprivate mutating func add(_ note: GuestNote) {
        var (merged, known) = (load ?? CoherenceMessage.Load(), health)
        let other = note.health ?? NodeHealth()
        if other.outcomes.failedShare > known.outcomes.failedShare {
            known.outcomes = other.outcomes
        }
        known.unreachable += other.unreachable.filter { !known.unreachable.contains($0) }
        known.certificateExpiry = known.certificateExpiry ?? other.certificateExpiry
        merged.concerns |= note.concerns
        merged.health = known
        load = merged
    }
}
