// Names the sender of a command to the key's owner, which has no connection to that client.

/// The connection and the process that a command comes from, and the command's part in fills.
///
/// A process is a program on a Unix socket, or an address on TCP. Both names are short hashes, so
/// that a caller fits beside the epoch in a frame's header. If two processes collide, the deletes
/// of one do not overtake the fills of the other.
public struct Caller: Equatable, Sendable {
    /// The part that a command takes in fills.
    public enum Part: Equatable, Sendable {
        /// The key is exempt.
        case none
        /// The owner decides by what it has learned about the key's pattern.
        case learned
        /// A rule says that the key is filled, and that readers wait for up to this many leases.
        case ruled(leases: Int)
    }

    /// The size of ``bits``.
    public static let bitCount: UInt64 = 38

    /// From the lowest bit: 3 for the part, 1 for a repeat, 16 for the connection and 18 for the
    /// process.
    public var bits: UInt64

    /// The caller of a command that no client has sent, or that an earlier release has forwarded.
    @inlinable
    public static var nobody: Caller { Caller(bits: 0) }

    /// The caller of a read whose reply several clients share, and which takes no part in fills.
    @inlinable
    public static var severalClients: Caller { Caller(bits: 16) }

    /// Wraps the bits of a frame's header.
    @inlinable
    public init(bits: UInt64) { self.bits = bits }

    /// Creates a client's caller from the hash of its process and the number of its connection.
    public init(process: UInt64, connection: UInt64) {
        bits = (1 + process % (1 << 18 - 1)) << 20 | (connection & 0xFFFF) << 4 | 1
    }

    /// The process, or 0 for ``nobody``.
    @inlinable
    public var process: UInt32 { UInt32(truncatingIfNeeded: bits &>> 20) }

    /// A caller that stands for all connections of the process, and equals none of them.
    @inlinable
    public var wholeProcess: Caller { Caller(bits: bits & ~0xF_FFFF | 1 << Self.bitCount) }

    /// The connection, which includes its process.
    @inlinable
    public var connection: UInt64 { bits &>> 4 }

    /// True unless ``part`` is ``Part/none``.
    @inlinable
    public var takesPart: Bool { bits & 7 != 0 }

    /// True if ``part`` is ``Part/ruled(leases:)``.
    @inlinable
    public var isRuled: Bool { bits & 6 != 0 }

    /// The command's part in fills; a rule allows 2 to 7 leases.
    public var part: Part {
        get { isRuled ? .ruled(leases: Int(bits & 7)) : takesPart ? .learned : .none }
        set {
            let code =
                switch newValue {
                case .none: 0
                case .learned: 1
                case .ruled(let leases): min(max(leases, 2), 7)
                }
            bits = bits & ~7 | UInt64(code)
        }
    }

    /// True if a read is sent again after a wait, so that its client has not seen the first miss.
    @inlinable
    public var isRepeat: Bool {
        get { bits & 8 != 0 }
        set { bits = newValue ? bits | 8 : bits & ~8 }
    }
}
