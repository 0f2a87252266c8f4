import Placement
import Primitives
import Testing

@testable import Routing

/// Tests when a guest hides older values, and from which table on it may serve.
@Suite struct GuestBoundTests {
    private func table(
        _ setting: AfterOutage = .auto, version: UInt16 = PeerVersions.latest
    ) throws -> Topology {
        let address = NodeAddress(host: "a", port: 1)
        var (owner, ring) = (Member(name: "a", client: address, peer: address), RingSettings())
        (owner.protocolVersion, ring.afterOutage) = (version, setting)
        return try Topology(founding: [owner], ring: ring)
    }

    private var running: GuestBound {
        var bound = GuestBound()
        bound.start(machineBootID: 1, isInPlace: false)
        return bound
    }

    @Test func onlyACrashOnARunningMachineHides() {
        let cases: [(previous: GuestBound, machine: UInt64, isInPlace: Bool, hides: Bool)] = [
            (GuestBound(), 1, false, false), (running, 1, false, true), (running, 1, true, false),
            (running, 2, false, false), (running.stopped, 1, false, false),
            (.afterCrash, 2, false, true),
        ]
        for (previous, machine, isInPlace, hides) in cases {
            var bound = previous
            bound.start(machineBootID: machine, isInPlace: isInPlace)
            #expect(bound.followsCrash == hides)
        }
    }

    @Test func aBoundWaitsForItsEpochAndLastsWithinItsCluster() throws {
        var (bound, first) = (GuestBound.afterCrash, try table())
        let tables = [first, try first.inNextEpoch(), try first.inNextEpoch().raisingGuestLimit()]
        let verdicts = tables.map { bound.admits($0, of: 7) }
        #expect(verdicts == [false, false, true] && bound.value == first.epoch + 1)
        first = tables[2]
        bound = bound.stopped
        bound.start(machineBootID: 2, isInPlace: false)
        var moved = bound
        let later = [bound.admits(first, of: 7), moved.admits(first, of: 8)]
        #expect(later == [true, true] && bound.value == first.epoch - 1 && moved.value == 0)
        let routes = try RoutingTable(first, for: NodeID(9), guestBound: bound.value)
        #expect(routes.addressBound == bound.value && first.addressBounds.newestOfMembers == 0)
    }

    @Test func aClusterThatCannotHideKeepsNoGuestWaiting() throws {
        for topology in [try table(.keep), try table(version: AddressBounds.guestVersion - 1)] {
            var bound = GuestBound.afterCrash
            let isAdmitted = bound.admits(topology, of: 7)
            #expect(isAdmitted && bound == GuestBound())
        }
    }
}
