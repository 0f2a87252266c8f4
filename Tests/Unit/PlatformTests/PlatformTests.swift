import Glibc
import Platform
import Testing

@Suite struct PlatformTests {
    /// The vectors of RFC 4648, section 10.
    @Test(arguments: [
        ("", "", ""), ("f", "66", "Zg"), ("fo", "666f", "Zm8"), ("foo", "666f6f", "Zm9v"),
        ("foob", "666f6f62", "Zm9vYg"),
    ])
    func bytesAsText(_ text: String, _ hexadecimal: String, _ base64: String) {
        let bytes = Array(text.utf8)
        #expect(bytes.hexadecimal == hexadecimal && bytes.unpaddedBase64 == base64)
        #expect([UInt8](hexadecimal: hexadecimal.utf8) == bytes)
        #expect([UInt8](hexadecimal: hexadecimal.uppercased().utf8) == bytes)
        #expect([UInt8](unpaddedBase64: base64.utf8) == bytes)
    }

    @Test(arguments: ["6", "6g", "+6", "66 6f", "é"])
    func otherTextIsNotHexadecimal(_ text: String) {
        #expect([UInt8](hexadecimal: text.utf8) == nil)
    }

    @Test(arguments: ["Z", "Zg==", "Zm=v", "Zm9 v", "Zg\n", "-_-_", "Zé"])
    func otherTextIsNotUnpaddedBase64(_ text: String) {
        #expect([UInt8](unpaddedBase64: text.utf8) == nil)
    }

    @Test(arguments: [("127.0.0.9", true), ("::1", true), ("192.0.2.1", false), ("::", false)])
    func numericAddresses(_ host: String, _ isLoopback: Bool) throws {
        var address = try #require(SocketAddress(numeric: host, port: 11_211))
        #expect(address.host == host && address.port == 11_211 && address.isLoopback == isLoopback)
        address.port = 65_534
        #expect(address.host == host && address.port == 65_534)
    }

    @Test func namesWildcardsAndPaths() throws {
        #expect(SocketAddress(numeric: "localhost", port: 1) == nil)
        #expect(try SocketAddress.all(of: nil, port: 1).map(\.host).contains("0.0.0.0"))
        #expect(SocketAddress(path: String(repeating: "a", count: 107))?.family == AF_UNIX)
        #expect(SocketAddress(path: String(repeating: "a", count: 108)) == nil)
    }

    @Test func smallFilesHaveALimit() {
        #expect(readSmallFile("/dev/zero", limitBytes: 8_192)?.utf8.count == 8_192)
        #expect(readSmallFile("/proc") == nil)
        #expect(commandLine(ofProcess: "self") == CommandLine.arguments)
    }
}
