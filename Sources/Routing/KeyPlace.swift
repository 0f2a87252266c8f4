// Where a key belongs, as a loop's table and lease say.
public import Placement
public import Primitives

/// The place of a key, as one loop sees it.
public enum KeyPlace: Equatable, Sendable {
    /// This node serves it; items below `notBefore` are misses.
    case here(notBefore: Version)
    /// The member with this index of the table owns it.
    case other(Int)
    /// This node owns it and must not serve it now.
    case withheld
    /// As ``withheld``, but the cluster wants plain reads answered nevertheless.
    case stale(notBefore: Version)
    /// This node owns it, and somebody else may still serve it.
    case unsettled
    /// Another node owns it, and the request comes from a node itself.
    case moved
    /// A change has to wait: a `flush_all` that came before it is not done.
    case flushing

    /// Creates the place that follows from a gate's verdict.
    ///
    /// A request is forwarded once: a node that asks another one is told that the key has moved.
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

    /// Returns the place as a command sees it: a change needs a lease in every case.
    @inlinable
    public func seen(byRead isRead: Bool) -> KeyPlace {
        guard case .stale(let notBefore) = self else { return self }
        return isRead ? .here(notBefore: notBefore) : .withheld
    }

    /// The reason that another node is given for a refusal.
    var refusal: ServeGate.Refusal {
        switch self {
        case .moved: .moved
        case .unsettled: .unsettled
        default: .withheld
        }
    }
}

/// The way of a command on a key that this node does not serve now.
public enum KeyRoute: Equatable, Sendable {
    /// A copy may answer it; if there is none, the owner does.
    case copy(HeldKey)
    /// The member with this place in the table is asked: the owner, a node with a copy, or this
    /// node itself a little later.
    case member(Int, isToHolder: Bool)
    /// It is not executed.
    case refused(ServeGate.Refusal)
}
