import Primitives
import Raft
import Testing

@testable import ControlPlane

/// Tests the content and timing of a cluster's replies to lock requests.
@Suite struct LockTests {
    private static let names = ["a", "b", "c"]
    private static let name: [UInt8] = Array("jobs".utf8)

    /// Three nodes, one of which leads, and clients with numbers.
    private struct Clients: CustomTestStringConvertible {
        var cluster: TestNodes
        let leader: String
        let others: [String]
        var testDescription: String { cluster.testDescription }

        init() throws {
            cluster = try TestNodes.cluster(LockTests.names)
            cluster.run(milliseconds: 3_000)
            let leading = try #require(cluster.leader)
            leader = leading
            others = LockTests.names.filter { $0 != leading }
        }

        /// Sends a request, using the client's number as both request ID and connection ID.
        mutating func ask(_ client: UInt64, _ action: LockRequest.Action, at node: String) {
            let request = LockRequest(name: LockTests.name, session: client, action: action)
            cluster.step(.request(.lock(request), ticket: client), on: node)
        }

        mutating func acquire(
            _ client: UInt64, at node: String, seconds: Int = 2, wait: Int = 60_000,
            opaque: String = ""
        ) {
            ask(
                client,
                .acquire(
                    opaque: Array(opaque.utf8), seconds: seconds, waitMilliseconds: wait), at: node)
        }

        func answer(_ client: UInt64, at node: String) -> Answer? { cluster[node].answers[client] }

        /// The token a client was given; nil where it has none.
        func token(_ client: UInt64, at node: String) -> UInt64? {
            guard case .lock(.held(let token)) = answer(client, at: node) else { return nil }
            return token
        }
    }

    @Test func aWaiterIsToldWithinARoundTripOfTheRelease() throws {
        var clients = try Clients()
        let (a, b) = (clients.others[0], clients.others[1])
        clients.acquire(1, at: a)
        clients.cluster.run(milliseconds: 10)
        let first = try #require(clients.token(1, at: a))
        clients.acquire(2, at: b)
        clients.cluster.run(milliseconds: 10)
        clients.acquire(3, at: clients.leader)
        clients.cluster.run(milliseconds: 100)
        #expect(clients.answer(2, at: b) == nil)
        clients.ask(4, .release(token: first), at: a)
        // Allow for the trip to the leader, the round trip to a quorum, and the commit notice.
        clients.cluster.run(milliseconds: 4)
        let second = try #require(clients.token(2, at: b))
        #expect(second > first)
        #expect(clients.answer(4, at: a) == .lock(.done))
        #expect(clients.answer(3, at: clients.leader) == nil)
        clients.ask(5, .release(token: first), at: a)
        clients.cluster.run(milliseconds: 10)
        #expect(clients.answer(5, at: a) == .lock(.otherToken))
    }

    @Test func aLockEndsWhenNobodyRenewsItAndNotBefore() throws {
        var clients = try Clients()
        let node = clients.others[0]
        clients.acquire(1, at: node, seconds: 1)
        clients.cluster.run(milliseconds: 10)
        let token = try #require(clients.token(1, at: node))
        clients.acquire(2, at: clients.leader, seconds: 1)
        for renewal in 10..<20 as Range<UInt64> {
            clients.cluster.run(milliseconds: 900)
            clients.ask(renewal, .renew(token: token, seconds: 1), at: clients.others[1])
            clients.cluster.run(milliseconds: 10)
            #expect(clients.token(renewal, at: clients.others[1]) == token)
        }
        let before = clients.cluster[clients.leader].instance.raft.lastIndex
        clients.cluster.run(milliseconds: 900)
        #expect(clients.answer(2, at: clients.leader) == nil)
        #expect(
            clients.cluster[clients.leader].instance.raft.lastIndex == before,
            "renewals are no entries")
        clients.cluster.run(milliseconds: 200)
        #expect(clients.token(2, at: clients.leader) != nil)
        clients.ask(30, .renew(token: token, seconds: 1), at: node)
        clients.cluster.run(milliseconds: 10)
        #expect(clients.answer(30, at: node) == .lock(.otherToken))
    }

    @Test func aNewTimeIsAgreedOnAndOutlivesTheLeader() throws {
        var clients = try Clients()
        let node = clients.others[0]
        clients.acquire(1, at: node, seconds: 1)
        clients.cluster.run(milliseconds: 10)
        let token = try #require(clients.token(1, at: node))
        clients.ask(2, .renew(token: token, seconds: 9), at: node)
        clients.cluster.run(milliseconds: 10)
        #expect(clients.token(2, at: node) == token)
        clients.cluster.isolated = [clients.leader]
        clients.cluster.run(milliseconds: 8_500)
        #expect(clients.cluster[node].instance.state.locks.lock(Self.name)?.token == token)
        clients.cluster.run(milliseconds: 3_000)
        #expect(clients.cluster[node].instance.state.locks.lock(Self.name) == nil)
    }

    @Test func aNewLeaderGivesEachLockItsWholeTime() throws {
        var clients = try Clients()
        let (a, b) = (clients.others[0], clients.others[1])
        clients.acquire(1, at: a, seconds: 2)
        clients.cluster.run(milliseconds: 10)
        let token = try #require(clients.token(1, at: a))
        clients.acquire(2, at: b, seconds: 2)
        clients.cluster.run(milliseconds: 1_900)
        clients.cluster.isolated = [clients.leader]
        clients.cluster.run(milliseconds: 1_200)
        clients.ask(3, .renew(token: token, seconds: 2), at: a)
        clients.cluster.run(milliseconds: 20)
        #expect(clients.token(3, at: a) == token, "no lock is lost by an election")
        clients.cluster.run(milliseconds: 2_100)
        let next = try #require(clients.token(2, at: b), "who waited is told by the new leader")
        #expect(next > token)
    }

    @Test func aMinorityRefusesAndAsWellWhoeverIsCutOff() throws {
        var clients = try Clients()
        clients.cluster.isolated = Set(clients.others)
        clients.cluster.run(milliseconds: 1_000)
        for node in Self.names {
            clients.acquire(1, at: node)
            clients.ask(2, .release(token: 7), at: node)
        }
        clients.cluster.run(milliseconds: 2_100)
        for node in Self.names {
            #expect(clients.answer(1, at: node) == .refused(.noLeader))
            #expect(clients.answer(2, at: node) == .refused(.noLeader))
        }
        clients.cluster.isolated = []
        clients.cluster.run(milliseconds: 10_000)
        clients.acquire(9, at: clients.leader, wait: 0)
        clients.cluster.run(milliseconds: 100)
        #expect(clients.token(9, at: clients.leader) != nil, "nothing is left of those refused")
    }

    @Test func aWaitEndsInTimeAndIsTakenBack() throws {
        var clients = try Clients()
        let node = clients.others[0]
        clients.acquire(1, at: clients.leader, seconds: 60)
        clients.cluster.run(milliseconds: 10)
        clients.acquire(2, at: node, wait: 500)
        clients.acquire(3, at: node, wait: 0)
        clients.cluster.run(milliseconds: 10)
        #expect(clients.answer(3, at: node) == .lock(.taken))
        #expect(clients.answer(2, at: node) == nil)
        clients.cluster.run(milliseconds: 500)
        #expect(clients.answer(2, at: node) == .lock(.taken))
        clients.cluster.run(milliseconds: 20)
        #expect(clients.cluster[node].instance.state.locks.waiterCount == 0)
    }

    @Test func whoHasGoneIsGivenNothingForLong() throws {
        var clients = try Clients()
        let (a, b) = (clients.others[0], clients.others[1])
        clients.acquire(1, at: clients.leader, seconds: 60)
        clients.cluster.run(milliseconds: 10)
        let token = try #require(clients.token(1, at: clients.leader))
        clients.acquire(2, at: a, seconds: 60)
        clients.cluster.run(milliseconds: 10)
        clients.acquire(3, at: b, seconds: 60)
        clients.cluster.run(milliseconds: 10)
        // The next waiter disconnects while the release is in flight, so it gets the lock and
        // releases it.
        clients.ask(4, .release(token: token), at: clients.leader)
        clients.cluster.step(.abandoned(ticket: 2), on: a)
        clients.cluster.run(milliseconds: 20)
        #expect(clients.answer(2, at: a) == nil)
        #expect(clients.token(3, at: b) != nil)
    }

    @Test func aRequestOutlivesALeaderThatFellSilentWithIt() throws {
        var clients = try Clients()
        let node = clients.others[0]
        clients.cluster.isolated = [clients.leader]
        clients.acquire(1, at: node)
        clients.cluster.run(milliseconds: 1_800)
        #expect(clients.token(1, at: node) != nil)
    }

    @Test func aNodeThatWasCutOffSaysNothingOfALockThatIsOver() throws {
        var clients = try Clients()
        let (a, b) = (clients.others[0], clients.others[1])
        clients.acquire(1, at: clients.leader, seconds: 1)
        clients.cluster.run(milliseconds: 10)
        clients.acquire(2, at: a, seconds: 1)
        clients.cluster.run(milliseconds: 10)
        clients.cluster.isolated = [a]
        clients.cluster.run(milliseconds: 2_500)
        clients.acquire(3, at: b, seconds: 60)
        clients.cluster.run(milliseconds: 10)
        #expect(clients.token(3, at: b) != nil)
        clients.cluster.isolated = []
        clients.cluster.run(milliseconds: 15_000)
        #expect(clients.answer(2, at: a) == nil, "it waits on")
        clients.ask(4, .release(token: try #require(clients.token(3, at: b))), at: b)
        clients.cluster.run(milliseconds: 20)
        #expect(clients.token(2, at: a) != nil)
    }

    @Test func thereIsABoundForClientsThatWait() throws {
        var clients = try Clients()
        let node = clients.leader
        clients.acquire(1, at: node, seconds: 60)
        clients.cluster.run(milliseconds: 10)
        let limit = UInt64(clients.cluster[node].instance.settings.lockRequestLimit)
        for client in 2..<limit + 3 { clients.acquire(client, at: node) }
        #expect(clients.answer(limit + 2, at: node) == .refused(.busy))
        clients.cluster.run(milliseconds: 100)
        #expect(clients.answer(1_002, at: node) == .lock(.tooMany), "1,000 may wait for one lock")
        #expect(clients.answer(1_001, at: node) == nil)
    }
}
