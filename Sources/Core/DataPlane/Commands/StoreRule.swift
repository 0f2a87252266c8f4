// A common representation of classic and meta storage commands.
import MemcacheProtocol
import Primitives
import Storage

/// The conditions and item attributes of a classic or meta storage command.
struct StoreRule {
    /// The condition for storing, and whether the value replaces or extends the existing one.
    enum Mode {
        case set, add, replace, append, prepend, cas
    }

    var mode: Mode
    /// The CAS that the item must have; append and prepend ignore a value of 0.
    var compareCAS: UInt64 = 0
    /// True if a write with an older CAS is still stored, but marked stale (`ms` with `C` and `I`).
    var acceptsOlderCAS = false
    /// True if append and prepend create a missing item (`ms` with `N`).
    var creates = false
    /// `ms G`: the writer's fencing token; the write is rejected if the key has seen a higher one.
    var fence: UInt64?
    /// True if the placeholder of a key being filled counts as an existing item, as it does for
    /// meta commands.
    var isMeta = false
    /// The flags, expiry, CAS and state of the new item.
    ///
    /// Its version is assigned when it is stored.
    var attributes = ItemAttributes(version: Version(value: 0))

    /// Creates the rule for a classic command.
    init(classic command: Command, at now: ClockReading) {
        switch command.verb {
        case .add: mode = .add
        case .replace: mode = .replace
        case .append: mode = .append
        case .prepend: mode = .prepend
        case .cas: mode = .cas
        default: mode = .set
        }
        if mode == .cas { compareCAS = command.number }
        attributes.flags = command.clientFlags
        attributes.expiry = Expiry(exptime: command.exptime, at: now)
    }

    /// Creates the rule for an `ms` command.
    ///
    /// The parser guarantees that the mode is `E`, `A`, `P`, `R`, `S` or absent.
    init(meta command: Command, at now: ClockReading) {
        let meta = command.meta
        switch meta.mode {
        case UInt8(ascii: "E"): mode = .add
        case UInt8(ascii: "A"): mode = .append
        case UInt8(ascii: "P"): mode = .prepend
        case UInt8(ascii: "R"): mode = .replace
        default: mode = .set
        }
        isMeta = !meta.ignoresStubs
        creates = meta.has("N") && extends
        compareCAS = meta.compareCAS
        if meta.has("C") && (mode == .set || mode == .replace) {
            mode = .cas
            acceptsOlderCAS = meta.has("I")
        }
        attributes.flags = command.clientFlags
        attributes.expiry = Expiry(exptime: creates ? meta.vivifyExptime : meta.exptime, at: now)
        attributes.clientCAS = meta.newCAS
        if meta.has("G") {
            fence = meta.fence
            attributes.fence = meta.fence
        }
        if meta.keyIsBase64 { attributes.state = .binaryKey }
    }

    /// True if the value is appended or prepended to the existing one.
    var extends: Bool { mode == .append || mode == .prepend }

    /// memcached's name for the mode, shown to watchers.
    var name: StaticString {
        switch mode {
        case .set: "set"
        case .add: "add"
        case .replace: "replace"
        case .append: "append"
        case .prepend: "prepend"
        case .cas: "cas"
        }
    }
}

/// The outcome of a storage command.
enum StoreOutcome {
    case stored, notStored, exists, notFound, tooLarge, outOfMemory

    /// The equivalent outcome for a ``CommandResult``.
    var kind: CommandResult.Outcome {
        switch self {
        case .stored: .stored
        case .notStored: .notStored
        case .exists: .exists
        case .notFound: .miss
        case .tooLarge, .outOfMemory: .refused
        }
    }

    /// The line that answers a classic command.
    var reply: StaticString {
        switch self {
        case .stored: ReplyText.stored
        case .notStored: ReplyText.notStored
        case .exists: ReplyText.exists
        case .notFound: ReplyText.notFound
        case .tooLarge: ReplyText.tooLarge
        case .outOfMemory: ReplyText.outOfMemoryStoring
        }
    }

    /// The status code of the reply to `ms`, or nil if the reply is an error line.
    var code: StaticString? {
        switch self {
        case .stored: ReplyText.metaHeader
        case .notStored: ReplyText.metaNotStored
        case .exists: ReplyText.metaExists
        case .notFound: ReplyText.metaNotFound
        case .tooLarge, .outOfMemory: nil
        }
    }

    /// memcached's name for the outcome, shown to watchers.
    var name: StaticString {
        switch self {
        case .stored: "stored"
        case .notStored: "not_stored"
        case .exists: "exists"
        case .notFound: "not_found"
        case .tooLarge: "too_large"
        case .outOfMemory: "no_memory"
        }
    }

    /// Converts a storage error to an outcome.
    init(_ error: StoreError) {
        switch error {
        case .tooLarge: self = .tooLarge
        case .outOfMemory: self = .outOfMemory
        }
    }
}

/// The action to take after checking the conditions of a storage command.
enum StoreDecision {
    /// Store the value as it is.
    case put(ItemAttributes)
    /// Append or prepend the value to an existing item.
    case extend(Item, ItemAttributes)
    /// Reject the command and change nothing.
    case refuse(StoreOutcome)
}

extension ItemState {
    /// The key was sent in base64 when the value was stored, so `mg k` and `me` return it in
    /// base64.
    static let binaryKey = ItemState(rawValue: 8)

    /// True if the item is stale or being filled, in which case only its owner may serve it.
    var isLeased: Bool { !isDisjoint(with: [.stale, .won, .stub]) }
}
