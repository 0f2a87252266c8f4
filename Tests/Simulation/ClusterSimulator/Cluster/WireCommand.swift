// A command's bytes, parsed by the parsers that a real node uses.

import MemcacheProtocol
import Primitives
import Routing

/// A command as a client sends it or as a node forwards it.
struct WireCommand {
    /// The limit on a value's size, which is also the limit of the simulated shards.
    static let limits = ProtocolLimits(valueBytes: 1 << 10)

    let bytes: [UInt8]
    private(set) var command = Command(verb: .quit, lineCount: 0)
    /// The header of a binary request; nil for a text command.
    private(set) var head: BinaryHead?
    /// The error line if this is a text command with an oversize value.
    private(set) var error: StaticString?

    init(text bytes: [UInt8], parser: RequestParser = RequestParser(limits: limits)) {
        self.bytes = bytes
        switch parser.parse(bytes.span.bytes, from: 0, into: &command) {
        case .complete: break
        case .failed(let failure) where failure.reason == .valueTooLarge: error = failure.reply
        default: preconditionFailure("a client says \(String(decoding: bytes, as: UTF8.self))")
        }
    }

    init(binary bytes: [UInt8]) {
        self.bytes = bytes
        var head = BinaryHead(code: 0)
        let status = BinaryRequestParser(limits: Self.limits).parse(
            bytes.span.bytes, from: 0, into: &command, head: &head)
        precondition(status == .complete || head.refusal == .tooLarge, "a client says \(bytes)")
        self.head = head
    }

    /// True for `get`, `gets`, `gat` and `gats` in the text protocol, whose reply ends with `END`.
    var isRetrieval: Bool {
        switch command.verb {
        case .get, .gets, .gat, .gats: head == nil
        default: false
        }
    }

    /// Calls `body` with a pointer to the parsed command, and with the bytes that it refers to.
    func withParsed<Result>(
        _ body: (UnsafePointer<Command>, UnsafeRawBufferPointer) -> Result
    ) -> Result {
        withUnsafePointer(to: command) { command in bytes.withUnsafeBytes { body(command, $0) } }
    }

    /// Calls `body` with the command in the form that a router executes.
    func withCommand<Result>(
        _ key: [UInt8], isPart: Bool = false, _ body: (KeyedCommand) -> Result
    ) -> Result {
        withUnsafePointer(to: head ?? BinaryHead(code: 0)) { head in
            withParsed { command, input in
                let form = form(ReceivedCommand(command, in: input, at: 0), head, isPart: isPart)
                return key.withUnsafeBytes {
                    body(KeyedCommand(form, key: $0, hash: KeyHash(of: $0.bytes)))
                }
            }
        }
    }

    private func form(
        _ received: ReceivedCommand, _ binary: UnsafePointer<BinaryHead>, isPart: Bool
    ) -> KeyedCommand.Form {
        if head != nil { return .binary(received, binary) }
        if isRetrieval {
            return .retrieval(command.verb, exptime: Int32(command.exptime), isPart: isPart)
        }
        let isPlain =
            command.verb == .metaGet && command.meta.letters == MetaArguments.bit(UInt8(ascii: "v"))
        return isPlain ? .plainMetaGet(received) : .text(received)
    }

    /// Returns the command that a node sends to the key's owner for this one.
    func forwarded(_ key: [UInt8]) -> WireCommand {
        if error != nil || head?.refusal != nil {
            return WireCommand(text: key.withUnsafeBytes { Command.quietDeletion(of: $0) })
        }
        guard head != nil else { return self }
        var text = ByteWriter(capacity: 128)
        let value = Array(bytes[command.lineCount...])
        command.appendText(key: key.span.bytes, value: value.span.bytes, to: &text)
        return WireCommand(text: Array(text.unsafeBytes), parser: RequestParser().forNodes)
    }
}
