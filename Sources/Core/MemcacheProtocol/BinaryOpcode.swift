// The opcodes of memcached's binary protocol.

/// A command of the binary protocol.
///
/// Quiet commands suppress the uninteresting response: a miss for reads, and a success for writes.
public enum BinaryOpcode: UInt8, Equatable, Sendable, CaseIterable {
    case get = 0x00
    case set = 0x01
    case add = 0x02
    case replace = 0x03
    case delete = 0x04
    case increment = 0x05
    case decrement = 0x06
    case quit = 0x07
    case flush = 0x08
    case getQuietly = 0x09
    case noop = 0x0A
    case version = 0x0B
    case getWithKey = 0x0C
    case getWithKeyQuietly = 0x0D
    case append = 0x0E
    case prepend = 0x0F
    case statistics = 0x10
    case setQuietly = 0x11
    case addQuietly = 0x12
    case replaceQuietly = 0x13
    case deleteQuietly = 0x14
    case incrementQuietly = 0x15
    case decrementQuietly = 0x16
    case quitQuietly = 0x17
    case flushQuietly = 0x18
    case appendQuietly = 0x19
    case prependQuietly = 0x1A
    case touch = 0x1C
    case getAndTouch = 0x1D
    case getAndTouchQuietly = 0x1E
    case listMechanisms = 0x20
    case logIn = 0x21
    case continueLogin = 0x22
    case getAndTouchWithKey = 0x23
    case getAndTouchWithKeyQuietly = 0x24

    /// The same command in its non-quiet form.
    @inlinable
    public var nonQuiet: BinaryOpcode {
        switch self {
        case .getQuietly: .get
        case .getWithKeyQuietly: .getWithKey
        case .setQuietly: .set
        case .addQuietly: .add
        case .replaceQuietly: .replace
        case .deleteQuietly: .delete
        case .incrementQuietly: .increment
        case .decrementQuietly: .decrement
        case .quitQuietly: .quit
        case .flushQuietly: .flush
        case .appendQuietly: .append
        case .prependQuietly: .prepend
        case .getAndTouchQuietly: .getAndTouch
        case .getAndTouchWithKeyQuietly: .getAndTouchWithKey
        default: self
        }
    }

    /// The text command whose statistics counters this opcode shares, or nil if there is none.
    public var verb: Verb? {
        switch nonQuiet {
        case .get, .getWithKey: .gets
        case .getAndTouch, .getAndTouchWithKey: .gats
        case .touch: .touch
        case .set: .set
        case .add: .add
        case .replace: .replace
        case .append: .append
        case .prepend: .prepend
        case .delete: .delete
        case .increment: .incr
        case .decrement: .decr
        case .quit: .quit
        case .flush: .flushAll
        case .noop: .metaNoop
        case .version: .version
        case .statistics: .stats
        default: nil
        }
    }
}
