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
            // The peer's lowest and highest version (0 from the earliest nodes), and the negotiated
            // one.
            (4, 20, 20), (4, next, latest), (4, 18, nil), (4, 0, nil), (next, next, nil),
        ] as [(UInt16, UInt16, UInt16?)])
    func common(oldest: UInt16, newest: UInt16, spoken: UInt16?) {
        #expect(PeerVersions.common(with: hello(oldest, newest)) == spoken)
    }

    @Test("who speaks no common version is told which there are")
    func objection() {
        #expect(
            PeerVersions.objection(to: hello(next, next + 1))
                == "it supports versions \(next) to \(next + 1) of the peer protocol,"
                + " but this node supports versions 20 to \(latest)")
        #expect(PeerVersions.objection(to: hello(3, 0)).hasPrefix("it supports version 3 of"))
        #expect(PeerVersions.objection(to: hello(4, 14)).hasSuffix("to Kiln 0.4.0 first"))
    }
}
