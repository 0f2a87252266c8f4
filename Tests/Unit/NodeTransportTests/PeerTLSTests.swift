import Testing

@testable import NodeTransport

@Suite struct PeerTLSTests {
    @Test(arguments: [
        ("n1", "n1"), ("10.0.0.1:11211", "10.0.0.1"), ("[::1]:11211", "::1"),
        ("cache-1.example", "cache-1.example"), ("a:b", "a:b"), (":1", ":1"),
    ])
    func aCertificateNamesTheNodeWithoutItsPort(_ node: String, _ shown: String) {
        #expect(PeerTLS.nameToShow(of: node) == shown)
    }
}
