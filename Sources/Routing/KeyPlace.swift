// Where a key is served, according to an event loop's routing table and serve lease.
public import Placement
public import Primitives

/// The place where a key is served, from one event loop's point of view.
public enum KeyPlace: Equatable, Sendable {
    /// This node serves the key; items below `notBefore` are misses.
    case here(notBefore: Version)
    /// The member with this index in the routing table owns the key.
    case other(Int)
    /// This node owns the key but must not serve it at the moment.
    case withheld
    /// Like ``withheld``, but the cluster is configured to answer plain reads anyway.
    case stale(notBefore: Version)
    /// This node owns the key, but the previous owner may still be serving it.
    case unsettled
    /// Another node owns the key, and the request has already been forwarded once.
    case moved
    /// A write must wait, because an earlier `flush_all` has not finished.
    case flushing

    /// Converts a gate's verdict.
    ///
    /// A request is forwarded only once, so a peer is told that the key has moved.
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
        case .here, .withheld, .stale, .unsettled, .flushing: false
        }
    }

    /// Resolves ``stale(notBefore:)`` for a read or a write; a write always needs a serve lease.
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
    /// Forward to the member with this index: the owner, a holder, or this node itself after a
    /// short delay.
    case member(Int, isToHolder: Bool)
    /// Refuse the command.
    case refused(ServeGate.Refusal)
}
