// Fuzzes the binary protocol: input must parse the same however it is split, and other nodes must
// interpret each forwarded command the same way.

import MemcacheProtocol
import Primitives

/// Parses a stream of requests into a digest, and traps if the parser violates an invariant.
private struct Requests: ~Copyable {
    private let parser = BinaryRequestParser(limits: ProtocolLimits(valueBytes: 1_000))
    private let nodeParser: RequestParser
    private let base: UnsafeRawPointer
    private var line = ByteWriter(capacity: 1_024)
    private var position = 0
    private var toSwallow = 0
    private var isClosed = false
    private(set) var hash: UInt64 = 0xCBF2_9CE4_8422_2325

    init(_ base: UnsafeRawPointer) {
        self.base = base
        nodeParser = RequestParser(limits: ProtocolLimits(valueBytes: 1_000)).forNodes
    }

    private mutating func mix(_ value: UInt64) {
        hash = (hash ^ value) &* 0x100_0000_01B3
    }

    /// Parses as much as possible of the first `count` bytes.
    mutating func advance(to count: Int) {
        while !isClosed {
            let dropped = min(toSwallow, count - position)
            position += dropped
            toSwallow -= dropped
            if toSwallow > 0 || position == count { return }
            let have = count - position
            let bytes = UnsafeRawBufferPointer(start: base + position, count: have).bytes
            var command = Command(verb: .quit, lineCount: -1)
            var head = BinaryHead(code: 0)
            let status = parser.parse(bytes, from: 0, into: &command, head: &head)
            switch status {
            case .needMore(let needed):
                precondition(needed > have && needed <= 24 + 255 + 250, "waits for nothing")
                return
            case .foreign, .broken:
                precondition((head.refusal != nil) == (status == .broken))
                isClosed = true
            case .refused:
                precondition(head.refusal != nil && command.lineCount > 0)
                position += command.lineCount
                toSwallow = command.valueCount
            case .complete:
                precondition(head.refusal == nil && command.lineCount <= have)
                if !command.key.isEmpty { check(command, bytes) }
                position += command.lineCount
                toSwallow = command.valueCount
            }
            mix(UInt64(head.code) << 32 | UInt64(head.opaque))
            mix(UInt64(head.refusal?.rawValue ?? 0) << 8 | UInt64(command.verb.rawValue))
            mix(command.meta.compareCAS)
            mix(command.meta.delta)
            mix(UInt64(toSwallow))
            mix(UInt64(bitPattern: command.exptime))
        }
    }

    /// Checks that the text line forwarded to other nodes is a command on the same key.
    private mutating func check(_ command: Command, _ bytes: RawSpan) {
        precondition(command.key.count <= 250 && command.key.upperBound == command.lineCount)
        switch command.verb {
        case .gets, .gats, .touch, .metaSet, .metaDelete, .metaArithmetic: break
        // The name of a way to log in.
        default: return
        }
        precondition(command.valueCount <= 1_000)
        let key = bytes.extracting(command.key)
        line.truncate(to: 0)
        command.appendLine(key: key, to: &line)
        var read = Command(verb: .quit, lineCount: 0)
        let text = line.unsafeBytes.bytes
        let status = nodeParser.parse(text, from: 0, into: &read)
        precondition(status == .complete, "other nodes refuse the line: \(status)")
        precondition(read.lineCount == line.count && read.valueCount == command.valueCount)
        precondition(read.meta.compareCAS == command.meta.compareCAS)
        let sent = text.extracting(read.key)
        guard read.meta.keyIsBase64 else {
            return precondition(
                key.withUnsafeBytes { left in
                    sent.withUnsafeBytes { left.elementsEqual($0) }
                })
        }
        withUnsafeTemporaryAllocation(byteCount: 256, alignment: 1) { space in
            let count = Base64.decode(sent, into: space)
            precondition(count == key.byteCount)
        }
    }
}

/// Called by libFuzzer; the first byte chooses the cuts.
func fuzzBinaryRequests(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    guard count > 1 else { return 0 }
    let base = UnsafeRawPointer(start + 1)
    let stream = count - 1
    var whole = Requests(base)
    whole.advance(to: stream)

    var pieces = Requests(base)
    let step = max(1, Int(start[0]))
    for arrived in stride(from: step, to: stream, by: step) { pieces.advance(to: arrived) }
    pieces.advance(to: stream)
    precondition(pieces.hash == whole.hash, "cutting the stream changed its meaning")
    checkLogin(UnsafeRawBufferPointer(start: base, count: stream))
    return 0
}

/// Checks that the credentials of a SASL message are its last two parts.
private func checkLogin(_ message: UnsafeRawBufferPointer) {
    guard case .credentials(let name, let password) = PlainLogin(message: message) else { return }
    let parts = [0] + name + [0] + password
    precondition(message.elementsEqual(parts) || message.elementsEqual(name + parts))
}
