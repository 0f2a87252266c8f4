// An idle control plane asks for few ticks of its own.
import ControlPlane
import Placement
import Primitives
import Testing

@Suite struct IdleTests {
    @Test func aFollowerAsksForItsLeaseWhenAHeartbeatArrives() throws {
        var cluster = try TestNodes.cluster(["a", "b"])
        cluster.run(milliseconds: 3_000)
        let (follower, log) = (member("b").id, Log())
        cluster.drops = { message in
            guard message.sender == follower else { return false }
            if case .raft = message.body { log.hasAnswered = true }
            if case .leaseRequest = message.body { log.requests.append(log.hasAnswered) }
            return false
        }
        for _ in 0..<4_000 {
            log.hasAnswered = false
            cluster.run(milliseconds: 1)
        }
        #expect((10...14).contains(log.requests.count) && !log.requests.contains(false))
    }

    @Test func aNodeInAHurryDoesNotAskWithEveryHeartbeat() throws {
        var cluster = try TestNodes.cluster(["a", "b", "c"])
        cluster.run(milliseconds: 3_000)
        let (follower, log) = (member("b").id, Log())
        cluster.drops = { message in
            if message.sender == follower, case .leaseRequest = message.body {
                log.requests.append(true)
            }
            return false
        }
        cluster.nodes["b"]?.hangsIn = .retiring
        cluster.step(.restart(.prepare), on: "b")
        cluster.run(milliseconds: 1_000)
        #expect((90...101).contains(log.requests.count))
    }

    private final class Log {
        /// True if the follower has answered a heartbeat in this millisecond.
        var hasAnswered = false
        var requests: [Bool] = []
    }
}
