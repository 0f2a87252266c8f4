// Binary keys reach their next owner unchanged.
import MemcacheProtocol
import Placement
import Primitives
import Testing

@testable import DataPlane

@Suite struct HandOffKeyTests {
    @Test(arguments: [0, 5]) func aKeyInBase64StaysOne(flags: Int) throws {
        let link = HandOffLink()
        let key = try #require(
            (0..<100).map { "k\($0)" }.first {
                let bytes = Array($0.utf8)
                return HandOffLink.arcs.contains(bytes.span.bytes, KeyHash(of: bytes.span.bytes))
            })
        var encoded = ByteWriter(capacity: 64)
        Base64.encode(Array(key.utf8).span.bytes, to: &encoded)
        let name = String(decoding: encoded.unsafeBytes, as: UTF8.self)
        #expect(link.source.run("ms \(name) 2 b F\(flags)\r\nhi\r\n") == "HD\r\n")
        link.begin()
        link.settle()
        link.finish()
        #expect(link.target.run("mg \(name) b k f\r\n") == "HD k\(name) b f\(flags)\r\n")
    }
}
