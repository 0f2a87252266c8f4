import NodeTransport
import Testing

@Suite struct PrivateAddressTests {
    @Test(arguments: ["10.0.0.1", "172.16.0.1", "172.31.9.9", "192.168.1.1", "fd00::1"])
    func isPrivate(text: String) { #expect(PeerAddress(numbers: text).isPrivate) }

    @Test(arguments: ["0.0.0.0", "::", "172.32.0.1", "192.0.2.1", "2001:db8::1", "cache1"])
    func isNot(text: String) { #expect(!PeerAddress(numbers: text).isPrivate) }
}
