import Primitives
import Testing

@testable import CacheNode

@Suite struct CrowdPacingTests {
    /// An event loop that repeats identical turns.
    private struct Loop {
        var pacing = CrowdPacing()
        var microseconds: Int64 = 0

        /// Runs one turn and returns true if its frames are held back.
        @discardableResult
        mutating func turn(_ connections: Int, hasFrames: Bool = true, mayHold: Bool = true) -> Bool
        {
            pacing.endTurn(
                connections: connections, hasFrames: hasFrames, mayHold: mayHold,
                at: Instant(nanoseconds: microseconds * 1_000))
            return pacing.isHolding
        }

        /// Takes a turn each `step` microseconds.
        mutating func run(
            milliseconds: Int64, step: Int64 = 100, _ connections: Int, hasFrames: Bool = true
        ) {
            for _ in 0..<(milliseconds * 1_000 / step) {
                microseconds += step
                turn(connections, hasFrames: hasFrames, mayHold: false)
            }
        }
    }

    private static func crowded() -> Loop {
        var loop = Loop()
        loop.run(milliseconds: 250, CrowdPacing.crowdConnections)
        return loop
    }

    @Test(
        "few clients, and many that ask for the node's own keys, are no crowd",
        arguments: [(CrowdPacing.crowdConnections - 1, true), (20, false)])
    func noCrowd(connections: Int, hasFrames: Bool) {
        var loop = Loop()
        loop.run(milliseconds: 250, connections, hasFrames: hasFrames)
        let isHeld = loop.turn(1)
        #expect(!isHeld)
    }

    @Test("in a crowd frames wait for two turns at most")
    func heldTurns() {
        var loop = Self.crowded()
        let held = (0..<6).map { _ in loop.turn(1) }
        #expect(held == [true, true, false, true, true, false])
    }

    @Test("a turn that is quiet, full or without frames holds nothing")
    func sendsAtOnce() {
        var loop = Self.crowded()
        let held = [
            loop.turn(0, mayHold: false), loop.turn(CrowdPacing.fullConnections),
            loop.turn(1, hasFrames: false), loop.turn(CrowdPacing.fullConnections - 1),
        ]
        #expect(held == [false, false, false, true])
    }

    @Test("a crowd is forgotten after two periods")
    func forgets() {
        var loop = Self.crowded()
        let wasHeld = loop.turn(1)
        #expect(wasHeld)
        loop.run(milliseconds: 200, 1)
        let isHeld = loop.turn(1)
        #expect(!isHeld)
    }
}
