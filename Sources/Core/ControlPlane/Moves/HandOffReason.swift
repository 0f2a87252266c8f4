// The reason why arcs move: part of the command that begins a hand-off.

/// The purpose of a hand-off.
public enum HandOffReason: Hashable, Sendable {
    /// The target owns less than its fair share of the keys, or the source owns more.
    case balance
    /// The source is being drained.
    case drain
    /// The source is overloaded, at this percentage of its fair share of the load.
    case load(percent: Int)
    /// Lightly loaded arcs move in exchange for busy ones, so that each member keeps its share of
    /// the keys.
    case exchange
    /// The cluster follows its clients, and the keys go to where they ask for them.
    case clients

    /// True if the hand-off balances load rather than key shares.
    public var isForLoad: Bool {
        switch self {
        case .balance, .drain, .clients: false
        case .load, .exchange: true
        }
    }
}

// The wire encoding, as two numbers; the schema is HandOffBeginning in proto/control.proto.
extension HandOffReason {
    /// The reason's wire code, with 0 for `balance` so that Protobuf omits the field.
    var code: UInt64 {
        switch self {
        case .balance: 0
        case .drain: 1
        case .load: 2
        case .exchange: 3
        case .clients: 4
        }
    }

    /// The percentage in a `load` reason; 0 for other reasons.
    var percent: UInt64 {
        if case .load(let percent) = self { UInt64(clamping: percent) } else { 0 }
    }

    /// Decodes a reason; an unknown code becomes `balance`, since the reason is only informational.
    init(code: UInt64, percent: UInt64) {
        switch code {
        case 1: self = .drain
        case 2: self = .load(percent: Int(clamping: percent))
        case 3: self = .exchange
        case 4: self = .clients
        default: self = .balance
        }
    }
}
