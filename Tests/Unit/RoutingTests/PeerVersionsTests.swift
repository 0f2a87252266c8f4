import Testing

@testable import Routing

/// The newest version that this release speaks, and the one after it.
private let (latest, next) = (PeerVersions.latest, PeerVersions.latest + 1)

@Suite struct PeerVersionsTests {
    private func hello(_ oldest: UInt16, _ newest: UInt16) -> PeerFrame {
        var frame = PeerFrame(.hello, payloadCount: 0, identifier: UInt64(newest), epoch: 0)
        frame.version = oldest
        return frame
    }

    @Test(
        "two nodes speak the newest version that both know",
        arguments: [
            // The peer's lowest and highest version, and the negotiated one.
            (4, 23, 23), (4, next, latest), (4, 22, nil), (4, 0, nil), (next, next, nil),
        ] as [(UInt16, UInt16, UInt16?)])
    func common(oldest: UInt16, newest: UInt16, spoken: UInt16?) {
        #expect(PeerVersions.common(with: hello(oldest, newest)) == spoken)
    }

    @Test("who speaks no common version is told which there are")
    func objection() {
        #expect(
            PeerVersions.objection(to: hello(98, 99), newest: 24)
                == "it supports versions 98 to 99 of the peer protocol,"
                + " but this node supports versions 23 to 24")
        #expect(PeerVersions.objection(to: hello(3, 0)).hasPrefix("it supports version 3 of"))
        #expect(PeerVersions.objection(to: hello(4, 20)).hasSuffix("to Kiln 0.5.0 first"))
    }
}
