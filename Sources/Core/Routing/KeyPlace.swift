// Where a key is served, according to an event loop's routing table and serve lease.
public import Placement
public import Primitives

/// The place where a key is served, from one event loop's point of view.
public enum KeyPlace: Equatable, Sendable {
    /// This node serves the key, treating items with a version below `notBefore` as misses.
    case here(notBefore: Version)
    /// The member with this index in the routing table owns the key.
    case other(Int)
    /// This node owns the key but must not serve it at the moment.
    case withheld
    /// This node owns the key and has no serve lease, but is configured to answer reads anyway.
    case stale(notBefore: Version)
    /// This node owns the key and the previous owner may still be serving it, or this node owes a
    /// delete of the key.
    case unsettled
    /// Another node owns the key, and the request has already been forwarded once.
    case moved
    /// The connection is paused, because its write must wait for a flush.
    case paused

    /// Creates a place from the serve gate's decision about a key.
    ///
    /// If `isPeer` is true, another node's key becomes ``moved``, because a request must not be
    /// forwarded twice.
    @inlinable
    public init(_ verdict: ServeGate.Verdict, isPeer: Bool) {
        switch verdict {
        case .serve(let notBefore): self = .here(notBefore: notBefore)
        case .withhold: self = .withheld
        case .stale(let notBefore): self = .stale(notBefore: notBefore)
        case .unsettled: self = .unsettled
        case .forward(let owner): self = isPeer ? .moved : .other(owner)
        }
    }

    /// True if another node owns the key.
    var isElsewhere: Bool {
        switch self {
        case .other, .moved: true
        case .here, .withheld, .stale, .unsettled, .paused: false
        }
    }

    /// Turns ``stale(notBefore:)`` into ``here(notBefore:)`` for a read or ``withheld`` for a
    /// write.
    @inlinable
    public func seen(byRead isRead: Bool) -> KeyPlace {
        guard case .stale(let notBefore) = self else { return self }
        return isRead ? .here(notBefore: notBefore) : .withheld
    }

    /// The refusal reason to send to another node.
    var refusal: ServeGate.Refusal {
        switch self {
        case .moved: .moved
        case .unsettled: .unsettled
        default: .withheld
        }
    }
}

/// The route for a command whose key this node does not currently serve.
public enum KeyRoute: Equatable, Sendable {
    /// Answer from a local copy if there is one, otherwise ask the owner.
    case copy(HeldKey)
    /// Forward to the member with this index, which is the key's owner or holds a copy.
    ///
    /// If the member is this node, the command is retried after a short delay.
    case member(Int, isToHolder: Bool)
    /// Answer with the reply that this member has given to a shared fetch.
    case shared(Int)
    /// Refuse the command.
    case refused(ServeGate.Refusal)
}
