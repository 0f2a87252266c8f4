import Testing

@testable import Console

struct NearTableTests {
    private func screen(_ delays: [Double?], lines: Int) throws -> [String] {
        let owner = try liveAnswer([]).nodes[0]
        let machines = delays.enumerated().map { number, delay in
            var node = owner
            node.near = LiveSnapshot.Near(
                name: "near-web\(number)", readsPerS: 12_345, localShare: 0.841,
                sharedMemoryShare: 0.8, savedBytesPerS: 1_258_291, copies: 5_000,
                delayedWritesPerS: delay == nil ? 0 : 2, writeDelayMs: delay)
            return node
        }
        var state = LiveState(server: "127.0.0.1:11211")
        state.update(
            LiveSnapshot(
                windowMs: 1, timeUnixS: 0, nodes: [owner] + machines, hotKeys: [], events: [],
                down: []))
        return LiveScreen(columns: 80, lines: lines, styled: false).draw(state)
    }

    @Test func eachMachineHasALineBelowTheOwners() throws {
        let expected = [
            "NEAR NODE    READS   LOCAL  MEMORY       SAVED  COPIES  DELAYED",
            "near-web0  12345/s  84.1 %  80.0 %  1.20 MiB/s    5000  2.00/s, 210 us",
            "near-web1  12345/s  84.1 %  80.0 %  1.20 MiB/s    5000  -", "",
        ]
        #expect(Array(try screen([0.21, nil], lines: 24)[2...5]) == expected)
    }

    @Test func aSmallScreenShowsTheMachinesThatDelayWritesMost() throws {
        let drawn = try screen([nil, 5, 0.1, 400], lines: 10)
        #expect(drawn.count == 10 && drawn[2].hasPrefix("NEAR (2 of 4)"))
        #expect(drawn[3...4].map { $0.prefix(9) } == ["near-web1", "near-web3"])
    }
}
