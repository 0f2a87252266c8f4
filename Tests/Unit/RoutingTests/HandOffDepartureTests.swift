import Placement
import Primitives
import Testing

@testable import Routing

@Suite struct HandOffDepartureTests {
    private func second(_ number: Double) -> Instant {
        Instant(nanoseconds: Int64(number * 1_000_000_000))
    }

    @Test(arguments: [(false, 5.0), (true, 30.0)])
    func whatMovesNothingIsCalledOffOnceASecond(isReachable: Bool, patience: Double) {
        var departure = HandOffDeparture(
            id: 1, target: NodeID(2), at: second(100))
        var calls: [Bool] = []
        for wait in [patience - 0.1, patience, patience + 0.5, patience + 1] {
            calls.append(departure.isStuck(isReachable: isReachable, at: second(100 + wait)))
        }
        #expect(calls == [false, true, false, true])
        departure.noteProgress(at: second(200))
        let isStuck = departure.isStuck(isReachable: isReachable, at: second(200 + patience - 1))
        #expect(!isStuck)
    }

    @Test func whatBreaksItsLinkAgainAndAgainIsCalledOff() {
        var departure = HandOffDeparture(
            id: 1, target: NodeID(2), at: second(0))
        var calledOff: Int?
        for opening in 1...1_000 where calledOff == nil {
            let time = second(Double(opening))
            let isAnother = departure.update(opening: opening, at: time)
            #expect(isAnother)
            // Each time some of it is sent before the link breaks.
            departure.noteProgress(at: time)
            if departure.isStuck(isReachable: true, at: time) { calledOff = opening }
        }
        #expect(calledOff == 62)
    }

    @Test func afterTheSwitchNothingIsCalledOff() {
        var departure = HandOffDeparture(
            id: 1, target: NodeID(2), at: second(0))
        departure.isFinishing = true
        let isStuck = departure.isStuck(isReachable: false, at: second(1_000))
        #expect(!isStuck)
    }
}
