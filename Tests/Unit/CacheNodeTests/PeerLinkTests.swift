import NodeTransport
import Placement
import Primitives
import Routing
import Testing

@testable import CacheNode
@testable import NodeControl

@Suite struct PeerLinkTests {
    private static let own = Member(
        name: "own", client: NodeAddress(host: "a", port: 1), peer: NodeAddress(host: "a", port: 2))

    private static func cluster() throws -> ClusterShared {
        try ClusterShared(ClusterConfiguration(), member: own, bootID: 1, loops: 1)
    }

    /// A link that is never idle still frees the bytes that it has sent.
    @Test func whatWasSentIsLetGoThoughMoreWaits() throws {
        let link = PeerLink(
            try Self.cluster().caller(-1, for: .data, nil), to: Self.own, SendBuffer(), slot: 0)
        let piece = [UInt8](repeating: 7, count: 1 << 20)
        for number in 0..<200 {
            link.output.append(piece.span.bytes)
            link.output.append(UInt8(truncatingIfNeeded: number))
            guard link.output.count - link.sent > 2 * piece.count else { continue }
            link.sent += piece.count + 1
            link.dropSent()
            #expect(link.output.count <= 5 * piece.count)
        }
        #expect(link.output.unsafeBytes.last == 199)
        link.sent = link.output.count
        link.dropSent()
        #expect(link.output.count == 0 && link.output.capacity <= 4 * piece.count)
    }
}
