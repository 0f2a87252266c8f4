// Converts text protocol replies into binary protocol responses.
internal import DataPlane
public import MemcacheProtocol
internal import Primitives

/// The parts of a binary request needed to convert a text reply into its response.
public struct AwaitedResponse {
    let head: BinaryHead
    /// The key, if the response includes it.
    let key: [UInt8]

    /// Saves the header and, if the response must repeat it, the key of a binary request.
    public init(_ head: BinaryHead, key: UnsafeRawBufferPointer) {
        self.head = head
        self.key = head.repeatsKey ? Array(key) : []
    }
}

extension PeerReply {
    /// Converts this text reply to a binary protocol response and appends it to `output`.
    ///
    /// The reply must be to a command that ``Command/appendText(key:value:to:)`` built.
    public func append(as response: AwaitedResponse, to output: inout [UInt8]) {
        var start = ByteWriter(capacity: 512)
        let value = append(as: response, to: &start)
        output.append(contentsOf: start.unsafeBytes)
        output.append(contentsOf: value)
    }

    /// Appends the response without its value, and returns the value.
    private func append(
        as response: AwaitedResponse, to output: inout ByteWriter
    ) -> UnsafeRawBufferPointer {
        let none = UnsafeRawBufferPointer(start: nil, count: 0)
        let head = response.head
        switch bytes.prefix(2) {
        case let code where code.elementsEqual("VA".utf8) || code.elementsEqual("HD".utf8):
            return appendSuccess(response, to: &output)
        case let code where code.elementsEqual("EN".utf8) || code.elementsEqual("NF".utf8):
            if head.opcode.isRead {
                head.appendMiss(key: response.key.span.bytes, to: &output)
            } else {
                head.appendError(.notFound, to: &output)
            }
        case let code where code.elementsEqual("NS".utf8):
            head.appendError(head.statusOfNotStored, to: &output)
        case let code where code.elementsEqual("EX".utf8):
            head.appendError(.exists, to: &output)
        default:
            if bytes.starts(with: "VALUE ".utf8) { return appendSuccess(response, to: &output) }
            head.appendError(line: bytes, to: &output)
        }
        return none
    }

    /// Appends the response to a successful command, and returns the value that must follow it.
    private func appendSuccess(
        _ response: AwaitedResponse, to output: inout ByteWriter
    ) -> UnsafeRawBufferPointer {
        let none = UnsafeRawBufferPointer(start: nil, count: 0)
        let head = response.head
        guard let found = item else {
            head.appendError(.temporaryFailure, to: &output)
            return none
        }
        guard head.opcode.isRead else {
            if head.opcode == .increment || head.opcode == .decrement {
                head.append(number: found.value.number, cas: found.cas, to: &output)
            } else {
                head.appendSuccess(cas: found.cas, to: &output)
            }
            return none
        }
        // An empty value with a fill lease flag is only a placeholder, so report a miss.
        guard found.value.count > 0 || found.isStale || fill == .none else {
            head.appendMiss(key: response.key.span.bytes, to: &output)
            return none
        }
        head.appendHit(
            flags: found.flags, cas: found.cas, key: response.key.span.bytes,
            valueCount: found.value.count, to: &output)
        return found.value
    }

    /// Returns the item in the reply to `gets` of one key, or nil if it is no hit of that key.
    func hit(of key: [UInt8]) -> Item? {
        bytes.starts(with: Array("VALUE ".utf8) + key + [UInt8(ascii: " ")]) ? item : nil
    }

    /// The item parsed from a hit, whose first line has the form `VALUE key 7 5 12` or `VA 5 f7
    /// c12`.
    private var item: Item? {
        guard let end = bytes.firstIndex(of: UInt8(ascii: "\n")), end > 0 else { return nil }
        let words = bytes[..<(end - 1)].split(separator: UInt8(ascii: " "))
        var flags = UInt64(0)
        var cas = UInt64(0)
        var count = UInt64(0)
        var isStale = false
        if words.count >= 5, words[0].elementsEqual("VALUE".utf8) {
            flags = words[2].number
            count = words[3].number
            cas = words[4].number
        } else {
            if words.count > 1, words[0].elementsEqual("VA".utf8) { count = words[1].number }
            for word in words.dropFirst() {
                switch word.first {
                case UInt8(ascii: "f"): flags = word.dropFirst().number
                case UInt8(ascii: "c"): cas = word.dropFirst().number
                case UInt8(ascii: "X"): isStale = true
                default: break
                }
            }
        }
        let rest = bytes[(end + 1)...]
        guard rest.count >= count else { return nil }
        return Item(
            flags: UInt32(truncatingIfNeeded: flags), cas: cas, isStale: isStale,
            value: UnsafeRawBufferPointer(rebasing: rest.prefix(Int(count))))
    }

    /// An item parsed from a reply.
    struct Item {
        let flags: UInt32
        let cas: UInt64
        /// True if the item is marked stale but still has its old value.
        let isStale: Bool
        let value: UnsafeRawBufferPointer
    }
}

extension BinaryOpcode {
    /// True if this opcode is a get, get-and-touch or touch, whose response has the item's flags.
    fileprivate var isRead: Bool {
        switch self {
        case .get, .getWithKey, .getAndTouch, .getAndTouchWithKey, .touch: true
        default: false
        }
    }
}

extension Sequence<UInt8> {
    /// The value of these ASCII digits.
    fileprivate var number: UInt64 {
        reduce(0) { $0 &* 10 &+ UInt64($1 &- UInt8(ascii: "0")) }
    }
}
