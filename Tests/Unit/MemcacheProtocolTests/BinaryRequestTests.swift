// Parsing of binary requests: the resulting commands and the rejected lengths.

import MemcacheProtocol
import Primitives
import Testing

/// The bytes of a request; lengths are right unless others are given.
struct RequestBytes {
    var code: UInt8
    var key: [UInt8] = []
    var extras: [UInt8] = []
    var value: [UInt8] = []
    var cas: UInt64 = 0
    var bodyCount: UInt32?

    var bytes: [UInt8] {
        var writer = ByteWriter(capacity: 64)
        var header = BinaryHeader(magic: 0x80, code: code)
        header.keyCount = UInt16(key.count)
        header.extrasCount = UInt8(extras.count)
        header.bodyCount = bodyCount ?? UInt32(key.count + extras.count + value.count)
        header.opaque = 0x0102_FEFF
        header.cas = cas
        header.append(to: &writer)
        return Array(writer.unsafeBytes) + extras + key + value
    }
}

/// A request as the parser has it.
struct ParsedRequest {
    var status: BinaryParseStatus
    var command = Command(verb: .quit, lineCount: 0)
    var head = BinaryHead(code: 0)
    let bytes: [UInt8]

    init(_ bytes: [UInt8], limits: ProtocolLimits = ProtocolLimits()) {
        self.bytes = bytes
        status = .needMore(0)
        status = BinaryRequestParser(limits: limits).parse(
            bytes.span.bytes, from: 0, into: &command, head: &head)
    }

    init(_ request: RequestBytes) { self.init(request.bytes) }

    /// The command as nodes send it to each other.
    var text: String {
        var writer = ByteWriter(capacity: 64)
        let value = command.key.upperBound..<command.key.upperBound + command.valueCount
        command.appendText(
            key: bytes.span.bytes.extracting(command.key),
            value: bytes.span.bytes.extracting(value), to: &writer)
        return String(decoding: writer.unsafeBytes, as: UTF8.self)
    }
}

/// `number` in network byte order.
func big<Number: FixedWidthInteger>(_ number: Number) -> [UInt8] {
    withUnsafeBytes(of: number.bigEndian) { Array($0) }
}

struct BinaryRequestTests {
    private static let key = Array("key".utf8)

    @Test func header() {
        let bytes: [UInt8] = [
            0x80, 0x05, 0x00, 0x03, 0x14, 0x00, 0x12, 0x34, 0x00, 0x00, 0x00, 0x17,
            0xDE, 0xAD, 0xBE, 0xEF, 0, 0, 0, 0, 0, 0, 0x01, 0x02,
        ]
        let header = bytes.withUnsafeBytes { buffer in
            buffer.baseAddress.map { BinaryHeader(at: $0) }
        }
        #expect(header?.magic == 0x80 && header?.code == 5 && header?.keyCount == 3)
        #expect(header?.extrasCount == 20 && header?.status == 0x1234)
        #expect(header?.bodyCount == 23 && header?.cas == 0x102)
        var writer = ByteWriter(capacity: 1)
        header?.append(to: &writer)
        #expect(Array(writer.unsafeBytes) == bytes)
    }

    @Test(arguments: [
        (RequestBytes(code: 0x00, key: key), "gets key\r\n"),
        (RequestBytes(code: 0x0C, key: key), "gets key\r\n"),
        (RequestBytes(code: 0x00, key: Array("a b".utf8)), "mg YSBi b f c v B\r\n"),
        (RequestBytes(code: 0x1D, key: key, extras: big(UInt32(9))), "gats 9 key\r\n"),
        (RequestBytes(code: 0x23, key: [0], extras: big(UInt32(9))), "mg AA== b T9 f c v B\r\n"),
        (
            RequestBytes(code: 0x1C, key: key, extras: big(UInt32.max)),
            "mg key T2147483647 f c B\r\n"
        ),
        (
            RequestBytes(
                code: 0x01, key: key, extras: big(UInt32(7)) + big(UInt32(60)), value: [65, 66]),
            "ms key 2 c MS T60 F7 B\r\nAB\r\n"
        ),
        (
            RequestBytes(code: 0x02, key: key, extras: big(UInt64(0)), value: [65]),
            "ms key 1 c ME T0 F0 B\r\nA\r\n"
        ),
        (
            RequestBytes(code: 0x02, key: key, extras: big(UInt64(0)), cas: 5),
            "ms key 0 c MS T0 F0 C5 B\r\n\r\n"
        ),
        (
            RequestBytes(code: 0x03, key: key, extras: big(UInt64(0))),
            "ms key 0 c MR T0 F0 B\r\n\r\n"
        ),
        (RequestBytes(code: 0x0E, key: key, value: [65]), "ms key 1 c MA T0 F0 B\r\nA\r\n"),
        (
            RequestBytes(code: 0x0F, key: key, value: [65], cas: 3),
            "ms key 1 c MP T0 F0 C3 B\r\nA\r\n"
        ),
        (RequestBytes(code: 0x04, key: key), "md key B\r\n"),
        (RequestBytes(code: 0x04, key: key, cas: 8), "md key C8 B\r\n"),
        (
            RequestBytes(
                code: 0x05, key: key, extras: big(UInt64(2)) + big(UInt64(10)) + big(UInt32(60))),
            "ma key v c MI D2 N60 J10 B\r\n"
        ),
        (
            RequestBytes(
                code: 0x06, key: key, extras: big(UInt64(2)) + big(UInt64(10)) + big(UInt32.max)),
            "ma key v c MD D2 B\r\n"
        ),
    ])
    func keyed(request: RequestBytes, text: String) {
        let parsed = ParsedRequest(request)
        #expect(parsed.status == .complete)
        #expect(parsed.text == text)
        #expect(parsed.command.lineCount + parsed.command.valueCount == request.bytes.count)
        #expect(!parsed.head.isQuiet && parsed.head.opaque == 0x0102_FEFF)
        // Another node parses the text as the same command, but clients may not send that text.
        var limits = ProtocolLimits()
        limits.isForPeers = true
        #expect(Parsed(text, limits: limits).status == .complete)
        #expect((Parsed(text).status == .complete) == text.starts(with: "g"))
    }

    @Test(arguments: [
        (0x09, 0x00), (0x0D, 0x0C), (0x11, 0x01), (0x12, 0x02), (0x13, 0x03), (0x14, 0x04),
        (0x15, 0x05), (0x16, 0x06), (0x17, 0x07), (0x18, 0x08), (0x19, 0x0E), (0x1A, 0x0F),
        (0x1E, 0x1D), (0x24, 0x23),
    ])
    func quietOnes(quiet: UInt8, loud: UInt8) {
        let head = BinaryHead(code: quiet)
        #expect(head.isQuiet && head.code == quiet)
        #expect(head.opcode.rawValue == loud)
        #expect(!BinaryHead(code: loud).isQuiet)
    }

    @Test(arguments: [0x07, 0x08, 0x0A, 0x0B, 0x10, 0x17, 0x18, 0x20] as [UInt8])
    func withoutKey(code: UInt8) {
        #expect(ParsedRequest(RequestBytes(code: code)).status == .complete)
    }

    @Test func wordsOfStatistics() {
        let parsed = ParsedRequest(RequestBytes(code: 0x10, key: Array("detail on".utf8)))
        #expect(parsed.status == .complete && parsed.command.key.isEmpty)
        #expect(parsed.command.arguments == 24..<33)
    }

    @Test func delayOfFlush() {
        let parsed = ParsedRequest(RequestBytes(code: 0x08, extras: big(UInt32(30))))
        #expect(parsed.status == .complete && parsed.command.exptime == 30)
    }

    /// A wrong length for any command causes an error and a close before the body arrives.
    @Test(arguments: [
        RequestBytes(code: 0x00), RequestBytes(code: 0x00, key: key, extras: [0, 0, 0, 0]),
        RequestBytes(code: 0x00, key: key, value: [1]), RequestBytes(code: 0x04),
        RequestBytes(code: 0x04, key: key, value: [1]), RequestBytes(code: 0x01, key: key),
        RequestBytes(code: 0x01, extras: big(UInt64(0))),
        RequestBytes(code: 0x02, key: key, extras: big(UInt32(0))),
        RequestBytes(code: 0x03, key: key, extras: big(UInt32(0))),
        RequestBytes(code: 0x05, key: key),
        RequestBytes(code: 0x06, extras: .init(repeating: 0, count: 20)),
        RequestBytes(code: 0x05, key: key, extras: .init(repeating: 0, count: 20), value: [1]),
        RequestBytes(code: 0x07, key: key), RequestBytes(code: 0x08, key: key),
        RequestBytes(code: 0x08, extras: [1]), RequestBytes(code: 0x0A, value: [1]),
        RequestBytes(code: 0x0B, key: key), RequestBytes(code: 0x0E),
        RequestBytes(code: 0x0F, key: key, extras: big(UInt64(0))),
        RequestBytes(code: 0x10, extras: [1]), RequestBytes(code: 0x1C, key: key),
        RequestBytes(code: 0x1D, extras: big(UInt32(0))), RequestBytes(code: 0x20, key: key),
        RequestBytes(code: 0x21), RequestBytes(code: 0x22, key: key, extras: [1]),
        RequestBytes(code: 0x00, key: .init(repeating: 65, count: 251)),
        RequestBytes(code: 0x01, key: key, extras: big(UInt64(0)), bodyCount: (1 << 30) + 1),
    ])
    func wrongLengths(request: RequestBytes) {
        let parsed = ParsedRequest(Array(request.bytes.prefix(24)))
        #expect(parsed.status == .broken)
        #expect(parsed.head.refusal == .invalidArguments)
    }

    @Test func aLongMechanismNameIsRefusedAndSkipped() {
        let parsed = ParsedRequest(RequestBytes(code: 0x21, key: .init(repeating: 65, count: 33)))
        #expect(parsed.status == .refused && parsed.head.refusal == .invalidArguments)
        #expect(parsed.command.valueCount == 33)
    }

    @Test func bodyShorterThanItsParts() {
        let request = RequestBytes(code: 0x00, key: Self.key, bodyCount: 2)
        let parsed = ParsedRequest(request)
        #expect(parsed.status == .broken && parsed.head.refusal == .unknownCommand)
    }

    @Test(arguments: [0x1B, 0x1F, 0x25, 0x30, 0xFF] as [UInt8])
    func unknownOnes(code: UInt8) {
        let parsed = ParsedRequest(RequestBytes(code: code, key: Self.key, value: [1, 2]))
        #expect(parsed.status == .refused && parsed.head.refusal == .unknownCommand)
        #expect(parsed.command.lineCount == 24 && parsed.command.valueCount == 5)
        #expect(parsed.head.code == code)
    }

    @Test func valuesAboveTheLimit() {
        var request = RequestBytes(code: 0x01, key: Self.key, extras: big(UInt64(0)))
        request.bodyCount = 11 + (1 << 20)
        #expect(ParsedRequest(request).status == .complete)
        request.bodyCount = 12 + (1 << 20)
        let parsed = ParsedRequest(request)
        #expect(parsed.status == .refused && parsed.head.refusal == .tooLarge)
        #expect(parsed.command.lineCount == 35 && parsed.command.valueCount == (1 << 20) + 1)
    }

    @Test func inPieces() {
        let bytes = RequestBytes(code: 0x01, key: Self.key, extras: big(UInt64(0))).bytes
        #expect(ParsedRequest([]).status == .needMore(24))
        for count in 1..<24 {
            #expect(ParsedRequest(Array(bytes.prefix(count))).status == .needMore(24))
        }
        for count in 24..<35 {
            #expect(ParsedRequest(Array(bytes.prefix(count))).status == .needMore(35))
        }
        #expect(ParsedRequest(bytes).status == .complete)
        #expect(ParsedRequest(Array("get key\r\n".utf8)).status == .foreign)
        #expect(ParsedRequest([0x81]).status == .foreign)
    }
}
