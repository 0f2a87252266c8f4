// Responses of the binary protocol, byte for byte.

import MemcacheProtocol
import Primitives
import Testing

struct BinaryResponseTests {
    private static let key = Array("key".utf8)

    private func compose(
        _ code: UInt8, _ append: (BinaryHead, inout ByteWriter) -> Void
    ) -> [UInt8] {
        var writer = ByteWriter(capacity: 1)
        append(BinaryHead(code: code, opaque: 0x0403_0201), &writer)
        return Array(writer.unsafeBytes)
    }

    /// Opcode, key length, extras length, status and body length, then the opaque and a CAS.
    private func header(
        _ code: UInt8, key: UInt8 = 0, extras: UInt8 = 0, status: UInt8 = 0, body: UInt8,
        cas: UInt8 = 0
    ) -> [UInt8] {
        [0x81, code, 0, key, extras, 0, 0, status, 0, 0, 0, body, 1, 2, 3, 4]
            + [0, 0, 0, 0, 0, 0, 0, cas]
    }

    @Test func hits() {
        let plain = compose(0x09) {
            $0.appendHit(flags: 5, cas: 9, key: Self.key.span.bytes, valueCount: 2, to: &$1)
        }
        #expect(plain == header(0x09, extras: 4, body: 6, cas: 9) + [0, 0, 0, 5])
        let withKey = compose(0x0C) {
            $0.appendHit(flags: 5, cas: 9, key: Self.key.span.bytes, valueCount: 2, to: &$1)
        }
        #expect(
            withKey == header(0x0C, key: 3, extras: 4, body: 9, cas: 9) + [0, 0, 0, 5] + Self.key)
    }

    @Test func misses() {
        let miss: (BinaryHead, inout ByteWriter) -> Void = {
            $0.appendMiss(key: Self.key.span.bytes, to: &$1)
        }
        #expect(compose(0x00, miss) == header(0x00, status: 1, body: 9) + Array("Not found".utf8))
        #expect(compose(0x0C, miss) == header(0x0C, key: 3, status: 1, body: 3) + Self.key)
        for quiet in [0x09, 0x0D, 0x1E, 0x24] as [UInt8] { #expect(compose(quiet, miss) == []) }
    }

    @Test func successes() {
        #expect(
            compose(0x01) { $0.appendSuccess(cas: 7, to: &$1) } == header(0x01, body: 0, cas: 7))
        #expect(compose(0x11) { $0.appendSuccess(cas: 7, to: &$1) } == [])
        let sum = compose(0x05) { $0.append(number: 258, cas: 7, to: &$1) }
        #expect(sum == header(0x05, body: 8, cas: 7) + [0, 0, 0, 0, 0, 0, 1, 2])
        #expect(compose(0x15) { $0.append(number: 258, cas: 7, to: &$1) } == [])
        #expect(compose(0x0B) { $0.append(text: "1", to: &$1) } == header(0x0B, body: 1) + [49])
    }

    @Test func errorsOfQuietCommandsAreTold() {
        let error = compose(0x11) { $0.appendError(.tooLarge, to: &$1) }
        #expect(error == header(0x11, status: 3, body: 10) + Array("Too large.".utf8))
    }

    @Test func changesThatWereNotMade() {
        #expect(BinaryHead(code: 0x12).statusOfNotStored == .exists)
        #expect(BinaryHead(code: 0x03).statusOfNotStored == .notFound)
        #expect(BinaryHead(code: 0x0E).statusOfNotStored == .notStored)
    }

    @Test(arguments: [
        ("SERVER_ERROR owner unreachable", BinaryStatus.temporaryFailure, "owner unreachable"),
        ("SERVER_ERROR out of memory storing object", .outOfMemory, "out of memory storing object"),
        ("SERVER_ERROR object too large for cache", .tooLarge, "object too large for cache"),
        ("SERVER_ERROR too many commands wait", .busy, "too many commands wait"),
        (
            "CLIENT_ERROR cannot increment or decrement non-numeric value", .notNumeric,
            "cannot increment or decrement non-numeric value"
        ),
        ("ERROR", .temporaryFailure, "ERROR"),
    ])
    func errorLines(line: String, status: BinaryStatus, text: String) {
        Array("\(line)\r\n".utf8).withUnsafeBytes {
            let found = BinaryStatus.status(ofErrorLine: $0)
            #expect(found.status == status)
            #expect(String(decoding: found.text, as: UTF8.self) == text)
        }
    }
}
