import NodeTransport
import Primitives
import Testing

@testable import CacheNode

/// The processes that nodes take their TCP clients for.
@Suite struct SocketCallerTests {
    private func process(_ address: String, on node: UInt64) -> UInt32 {
        Caller(of: -1, at: PeerAddress(numbers: address), number: 1, on: NodeID(node)).process
    }

    @Test(arguments: [
        ("127.0.0.1", true), ("127.8.0.2", true), ("::1", true), ("::ffff:127.0.0.1", true),
        ("10.0.0.127", false), ("7f00:1:2::", false),
    ])
    func onlyALoopbackAddressDependsOnTheMachine(address: String, isLocal: Bool) {
        let elsewhere = Caller(process: PeerAddress(numbers: address).hostHash, connection: 1)
        #expect((process(address, on: 1) != elsewhere.process) == isLocal)
        #expect(process(address, on: 1) == process(address, on: 2))
    }

    @Test func anAddressIsTheSameOnAnIPv6Listener() {
        #expect(process("::ffff:10.0.0.1", on: 1) == process("10.0.0.1", on: 1))
    }
}
