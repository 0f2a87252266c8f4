// The states of a link to another node, and the one function that changes them.
//
//     opening ─▶ answering ─┬─▶ silent ──▶ stalled ─▶ closed ─▶ answering
//                 ▲   ▲     └─▶ excused      ▲
//                 │   └── heard, or the end  └── a request has timed out
internal import Primitives

/// The state of a peer, as far as its link's own traffic shows it.
enum LinkHealth: Equatable, Sendable {
    /// The first connection attempt has not ended; requests wait for it.
    case opening
    case answering
    /// The silence is put down to this node's own network, so requests stay in flight.
    case excused(until: Instant)
    /// The peer gets no requests until it is heard again.
    case silent
    /// A request has timed out. The link takes no more, and is closed once none is in flight.
    case stalled(isSilent: Bool)
    case closed

    /// Something that a link has seen.
    enum Event: Equatable, Sendable {
        case opened, closed
        /// Bytes have arrived.
        case heard
        /// Nothing has arrived for ``Timing/silentLink``, although a reply is awaited.
        case fellSilent
        /// A request has timed out, or the silence has lasted as long.
        case timedOut
        /// All other links have fallen silent together with this one.
        case excused(until: Instant)
        case excuseEnded
    }

    /// Makes the transition for an event, which may be none.
    @inline(__always)
    mutating func apply(_ event: Event) {
        switch (self, event) {
        case (_, .opened), (.silent, .heard), (.excused, .excuseEnded): self = .answering
        case (_, .closed): self = .closed
        case (.answering, .fellSilent): self = .silent
        case (.answering, .excused(let end)): self = .excused(until: end)
        case (.answering, .timedOut), (.stalled, .heard): self = .stalled(isSilent: false)
        case (.silent, .timedOut), (.stalled, .fellSilent): self = .stalled(isSilent: true)
        default: break
        }
    }

    /// True if the link is open, and its peer has left no request unanswered.
    var isAnswering: Bool {
        switch self {
        case .answering, .excused: true
        case .opening, .silent, .stalled, .closed: false
        }
    }

    var isSilent: Bool {
        switch self {
        case .silent: true
        case .stalled(let isSilent): isSilent
        case .opening, .answering, .excused, .closed: false
        }
    }

    var isStalled: Bool { if case .stalled = self { true } else { false } }
    var isExcused: Bool { if case .excused = self { true } else { false } }
}
