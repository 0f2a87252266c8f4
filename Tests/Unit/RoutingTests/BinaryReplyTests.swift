import MemcacheProtocol
import Testing

@testable import Routing

/// Answers of other nodes in text, as responses of the binary protocol.
@Suite struct BinaryReplyTests {
    private struct Response: Equatable {
        var status: UInt16
        var cas: UInt64 = 0
        var body = ""
    }

    private func response(to code: UInt8, _ text: String) -> Response? {
        var output: [UInt8] = []
        Array(text.utf8).withUnsafeBytes { reply in
            Array("key".utf8).withUnsafeBytes { key in
                PeerReply(reply).append(
                    as: AwaitedResponse(BinaryHead(code: code), key: key), to: &output)
            }
        }
        guard !output.isEmpty else { return nil }
        let header = output.withUnsafeBytes { $0.baseAddress.map { BinaryHeader(at: $0) } }
        let body = output.dropFirst(BinaryHeader.byteCount)
        guard let header, Int(header.bodyCount) == body.count else { return nil }
        return Response(
            status: header.status, cas: header.cas, body: String(decoding: body, as: UTF8.self))
    }

    @Test func reads() {
        let hit = Response(status: 0, cas: 12, body: "\0\0\0Ahello")
        #expect(response(to: 0x00, "VALUE key 65 5 12\r\nhello\r\nEND\r\n") == hit)
        #expect(response(to: 0x09, "VA 5 f65 c12\r\nhello\r\n") == hit)
        #expect(response(to: 0x00, "VA 5 f65 c12 X W\r\nhello\r\n") == hit)
        #expect(
            response(to: 0x0C, "VALUE key 65 5 12\r\nhello\r\nEND\r\n")
                == Response(status: 0, cas: 12, body: "\0\0\0Akeyhello"))
        #expect(
            response(to: 0x1C, "HD f65 c12\r\n") == Response(status: 0, cas: 12, body: "\0\0\0A"))
        // An invalidated item still counts as an item.
        #expect(response(to: 0x1C, "HD f65 c12 X W\r\n")?.status == 0)
        for miss in ["END\r\n", "EN\r\n", "VA 0 f0 c9 W\r\n\r\n", "VA 0 f0 c9 Z\r\n\r\n"] {
            #expect(response(to: 0x00, miss) == Response(status: 1, body: "Not found"))
            #expect(response(to: 0x0C, miss) == Response(status: 1, body: "key"))
            #expect(response(to: 0x09, miss) == nil)
        }
    }

    @Test func changes() {
        #expect(response(to: 0x01, "HD c7\r\n") == Response(status: 0, cas: 7))
        #expect(response(to: 0x11, "HD c7\r\n") == nil)
        #expect(response(to: 0x02, "NS\r\n")?.status == 2)
        #expect(response(to: 0x03, "NS\r\n")?.status == 1)
        #expect(response(to: 0x0E, "NS\r\n")?.status == 5)
        #expect(response(to: 0x01, "EX\r\n")?.status == 2)
        #expect(response(to: 0x14, "NF\r\n")?.status == 1)
        #expect(
            response(to: 0x05, "VA 2 c7\r\n65\r\n")
                == Response(status: 0, cas: 7, body: "\0\0\0\0\0\0\0A"))
        #expect(
            response(to: 0x01, "SERVER_ERROR owner unreachable\r\n")
                == Response(status: 0x86, body: "owner unreachable"))
        #expect(
            response(to: 0x01, "SERVER_ERROR object too large for cache\r\n")
                == Response(status: 3, body: "Too large."))
    }

    @Test func repliesThatCameTogether() {
        let texts = [
            "VALUE a 0 5 1\r\nEND\r\n\r\nEND\r\n", "END\r\n", "VALUE b 0 0 2\r\n\r\nEND\r\n",
            "END\r\n",
        ]
        Array(texts.joined().utf8).withUnsafeBytes { bytes in
            let parts = PeerReply(bytes).parts(texts.count)
            #expect(parts.map { String(decoding: $0, as: UTF8.self) } == texts)
            #expect(PeerReply(bytes).parts(1).map(\.count) == [bytes.count])
        }
    }
}
