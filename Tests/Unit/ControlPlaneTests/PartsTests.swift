import Placement
import Primitives
import Raft
import SWIM
import Testing

@testable import ControlPlane

/// The small values that the control plane is made of.
@Suite struct PartsTests {
    private static let a = NodeID(1)
    private static let b = NodeID(2)

    @Test func changesSettleInOrder() throws {
        var settled = SettledEpochs()
        let first = try Topology(founding: [member("a")])
        settled.begin(at: first)
        #expect(settled.epoch == 0, "what came before is not known")
        settled.settle { node, _ in node == nil }
        #expect(settled.epoch == 0)
        settled.settle { _, _ in false }
        #expect(settled.epoch == 1)
        let second = try first.changing(members: [member("a"), member("b")])
        settled.add(first, second)
        let third = try second.flushed()
        settled.add(second, third)
        settled.settle { node, epoch in node == Member.id(ofName: "a") && epoch == 2 }
        #expect(settled.epoch == 1, "a may still serve by the table of epoch 1")
        settled.settle { _, _ in false }
        #expect(settled.epoch == 3, "a flush takes nothing from anybody")
    }

    @Test func whatSomebodyKnowsIsLearntAndNeverForgotten() throws {
        var settled = SettledEpochs()
        let first = try Topology(founding: [member("a")])
        settled.begin(at: first)
        settled.learn(5)
        settled.learn(2)
        #expect(settled.epoch == 5)
        let second = try first.changing(members: [member("a"), member("b")])
        settled.add(first, second)
        #expect(settled.changes.isEmpty, "it was settled before it was heard of here")
    }

    @Test func theListOfChangesIsBounded() throws {
        var settled = SettledEpochs()
        var topology = try Topology(founding: [member("a"), member("b")])
        settled.begin(at: topology)
        for bootID in 2..<UInt64(SettledEpochs.limit) + 20 {
            let next = try topology.changing(members: [member("a", bootID: bootID), member("b")])
            settled.add(topology, next)
            topology = next
        }
        #expect(settled.changes.count == SettledEpochs.limit)
        #expect(settled.changes[0].losers == nil, "what is merged is everybody's")
    }

    @Test("a new leader prolongs no lease for who lacks a flush from before its time")
    func flushesOfAFormerLeader() {
        let (start, patience) = (Instant(nanoseconds: 0), Duration.milliseconds(600))
        var leaderState = LeaderState(at: start, earlierLeases: .zero)
        let late = start.advanced(by: patience)
        // Only the first request is urgent; later ones may wait.
        let asked: [(known: UInt64, latest: UInt64, at: Instant)] = [
            (4, 5, start), (5, 5, start), (5, 6, start), (5, 6, late),
        ]
        let answers = asked.map {
            leaderState.isUpToDate($0.known, latest: $0.latest, patience: patience, at: $0.at)
        }
        #expect(answers == [false, true, true, false])
    }

    @Test(
        "what a restarted node has installed does not count for the lease of its previous process")
    func thePreviousProcessLeaseIsWaitedFor() {
        let start = Instant(nanoseconds: 0)
        var leaderState = LeaderState(at: start, earlierLeases: .seconds(0))
        var request = LeaseRequest(
            clock: 0, bootID: 1, installedEpoch: 4, settledEpoch: 0, mayVote: true)
        leaderState.note(request, from: Self.a, isNamed: true, at: start)
        leaderState.grant(Self.a, until: start.advanced(by: .seconds(2)), at: start)
        request.bootID = 2
        request.installedEpoch = 9
        let early = start.advanced(by: .seconds(1))
        leaderState.note(request, from: Self.a, isNamed: false, at: early)
        #expect(leaderState.mayServePast(Self.a, 9, at: early))
        #expect(leaderState.spreadEpoch(9, at: early) == 0)
        let late = start.advanced(by: .seconds(2))
        leaderState.note(request, from: Self.a, isNamed: false, at: late)
        #expect(!leaderState.mayServePast(Self.a, 9, at: late))
        #expect(leaderState.entry(Self.a)?.installedEpoch == 9)
    }

    @Test func theLeaderForgetsOnlyNodesThatAreLongGone() {
        let start = Instant(nanoseconds: 0)
        var leaderState = LeaderState(at: start, earlierLeases: .zero)
        let request = LeaseRequest(
            clock: 0, bootID: 1, installedEpoch: 4, settledEpoch: 0, mayVote: false)
        let (gone, member, recent) = (NodeID(1), NodeID(2), NodeID(3))
        for (id, seconds) in [(gone, 0), (member, 0), (recent, 30)] {
            let now = start.advanced(by: .seconds(seconds))
            leaderState.note(request, from: id, isNamed: true, at: now)
            leaderState.welcome(id, bootID: 1, at: now)
        }
        leaderState.removeDeparted(at: start.advanced(by: .seconds(61))) { $0 == member }
        #expect(leaderState.entries.map(\.id) == [member, recent])
        #expect(leaderState.arrivals.map(\.id) == [member, recent])
    }

    @Test("a vote is not counted on by old news, which a slow network brings all at once")
    func aVoteIsNotCountedOnByOldNews() {
        var now = Instant(nanoseconds: 0)
        var leaderState = LeaderState(at: now, earlierLeases: .seconds(0))
        func request(_ mayVote: Bool) -> LeaseRequest {
            LeaseRequest(clock: 0, bootID: 1, installedEpoch: 4, settledEpoch: 0, mayVote: mayVote)
        }
        // These were delayed since before the node's disk filled up.
        for mayVote in [true, true, true, false] {
            leaderState.note(request(mayVote), from: Self.a, isNamed: true, at: now)
            #expect(!leaderState.isFitToVote(Self.a, at: now))
            now = now.advanced(by: .milliseconds(1))
        }
        now = now.advanced(by: .seconds(1))
        #expect(!leaderState.isFitToVote(Self.a, at: now))
        leaderState.note(request(true), from: Self.a, isNamed: true, at: now)
        #expect(!leaderState.isFitToVote(Self.a, at: now))
        now = now.advanced(by: .milliseconds(200))
        leaderState.note(request(true), from: Self.a, isNamed: true, at: now)
        #expect(leaderState.isFitToVote(Self.a, at: now))
        // A stalled link delivers old messages late.
        now = now.advanced(by: .seconds(5))
        leaderState.note(request(true), from: Self.a, isNamed: true, at: now)
        #expect(!leaderState.isFitToVote(Self.a, at: now))
        now = now.advanced(by: .milliseconds(200))
        #expect(leaderState.isFitToVote(Self.a, at: now))
        var restarted = request(true)
        restarted.bootID = 2
        leaderState.note(restarted, from: Self.a, isNamed: true, at: now)
        #expect(!leaderState.isFitToVote(Self.a, at: now))
    }

    @Test func aLeaderCountsWhatItCannotKnow() {
        let start = Instant(nanoseconds: 0)
        var leaderState = LeaderState(at: start, earlierLeases: .seconds(2))
        #expect(leaderState.mayServePast(Self.a, 5, at: start.advanced(by: .seconds(1))))
        #expect(!leaderState.mayServePast(Self.a, 5, at: start.advanced(by: .seconds(2))))
        let request = LeaseRequest(
            clock: 0, bootID: 1, installedEpoch: 4, settledEpoch: 0, mayVote: true)
        leaderState.note(request, from: Self.a, isNamed: true, at: start)
        #expect(leaderState.mayServePast(Self.a, 5, at: start.advanced(by: .seconds(1))))
        #expect(!leaderState.mayServePast(Self.a, 4, at: start.advanced(by: .seconds(1))))
        let granted = start.advanced(by: .seconds(3))
        leaderState.grant(Self.a, until: granted.advanced(by: .seconds(2)), at: granted)
        #expect(leaderState.mayServePast(nil, 5, at: granted.advanced(by: .seconds(1))))
        #expect(!leaderState.mayServePast(nil, 5, at: granted.advanced(by: .seconds(2))))
        // A restarted process knows nothing about the previous process's table.
        var later = request
        later.bootID = 2
        later.installedEpoch = 0
        leaderState.note(later, from: Self.a, isNamed: true, at: granted)
        #expect(
            leaderState.entry(Self.a)?.installedEpoch == 0 && leaderState.entry(Self.a)?.bootID == 2
        )
        leaderState.note(request, from: Self.a, isNamed: true, at: granted)
        #expect(
            leaderState.entry(Self.a)?.bootID == 2, "what an earlier process said comes too late")
        // The process that keeps sending is alive; the later process was a rival for its name.
        let next = granted.advanced(by: .seconds(1))
        leaderState.note(request, from: Self.a, isNamed: true, at: next)
        #expect(
            leaderState.entry(Self.a)?.bootID == 1 && leaderState.entry(Self.a)?.installedEpoch == 4
        )
    }

    @Test("what a follower alone has applied has not spread: its leader still gives older leases")
    func nothingSpreadsFurtherThanItsLeader() {
        let start = Instant(nanoseconds: 0)
        var leaderState = LeaderState(at: start, earlierLeases: .seconds(0))
        let request = LeaseRequest(
            clock: 0, bootID: 1, installedEpoch: 5, settledEpoch: 0, mayVote: true)
        leaderState.note(request, from: Self.a, isNamed: true, at: start)
        leaderState.grant(Self.a, until: start.advanced(by: .seconds(2)), at: start)
        #expect(leaderState.spreadEpoch(4, at: start) == 4)
        #expect(leaderState.spreadEpoch(5, at: start) == 5)
    }

    @Test func aLeaseCoversWhatIsSettledUntilItsEnd() {
        let end = Instant(nanoseconds: 100)
        let lease = ServeLease(end: end, settled: 7)
        #expect(lease.covers(arcEpoch: 7, at: Instant(nanoseconds: 99)))
        #expect(!lease.covers(arcEpoch: 8, at: Instant(nanoseconds: 99)))
        #expect(!lease.covers(arcEpoch: 1, at: end))
    }

    @Test func commandsChangeTheStateOrSayWhyNot() throws {
        var state = CoordinatorState()
        #expect(state.apply(.flush) == .unchanged(.noCluster))
        state = try CoordinatorState(founding: 9, member("a"), RingSettings())
        #expect(state.apply(.join(member("b"))) == .changed(epoch: 2))
        #expect(state.apply(.join(member("b"))) == .unchanged(.outdated))
        #expect(state.apply(.join(member("b", bootID: 2))) == .changed(epoch: 3))
        #expect(state.apply(.join(member("b", bootID: 1))) == .unchanged(.outdated))
        let b = Member.id(ofName: "b")
        #expect(state.apply(.remove(b, bootID: 1, .died)) == .unchanged(.outdated))
        #expect(state.apply(.flush) == .changed(epoch: 4))
        #expect(state.apply(.newEpoch) == .changed(epoch: 5))
        #expect(state.apply(.split(.position(17))) == .changed(epoch: 6))
        #expect(state.apply(.split(.position(17))) == .unchanged(.outdated))
        #expect(state.apply(.split(.boundary([1]))) == .unchanged(.impossible))
        #expect(state.apply(.replicate(.position(17), [b])) == .changed(epoch: 7))
        #expect(state.apply(.replicate(.position(17), [b])) == .unchanged(.outdated))
        #expect(state.apply(.replicate(.position(18), [b])) == .unchanged(.outdated))
        let many = [NodeID](repeating: b, count: Override.replicaLimit + 1)
        #expect(state.apply(.replicate(.position(17), many)) == .unchanged(.impossible))
        #expect(state.apply(.remove(b, bootID: 2, .left)) == .changed(epoch: 8))
        let a = Member.id(ofName: "a")
        #expect(state.apply(.remove(a, bootID: 1, .left)) == .unchanged(.impossible))
        #expect(try CoordinatorState(snapshot: state.protobuf) == state)
    }

    @Test("a former release, which skips that a member is near, comes to the same epochs")
    func nearMembersGiveEqualEpochs() throws {
        var near = member("b", weight: 0)
        near.isNear = true
        var present = try CoordinatorState(founding: 2, member("a"), RingSettings())
        var former = present
        // A leader of the previous release admitted the node, and a leader of this release took
        // over.
        for told in [member("b", weight: 0), near, member("b", weight: 0)] {
            var known = told
            known.isNear = false
            #expect(present.apply(.admit(told)) == former.apply(.admit(known)))
        }
        #expect(present.topology?.epoch == 2)
        // After a restart, the member reports all its properties again.
        near.bootID = 2
        #expect(present.apply(.admit(near)) == .changed(epoch: 3))
        #expect(present.topology?.members.last?.isNear == true)
    }

    private static let following: [Command] = [
        .followMode(.on), .followMode(.off), .follow(.xxh3, .none), .beginCrossing(asOf: 0),
        .endCrossing(asOf: 7),
    ]

    private static let failingOver: [Command] = [
        .failOver(fast: true), .failOver(fast: false), .listWitnesses([]), .listWitnesses([a]),
    ]

    static let commands = following + failingOver + others

    private static let others: [Command] =
        [.join(member("a", weight: 3, bootID: 77)), .flush, .newEpoch, .split(.position(.max))]
        + [.split(.boundary([0, 255]))]
        + [.replicate(.position(5), [a]), .replicate(.boundary([]), [])]
        + [
            .arrange(
                RangeArrangement(
                    epoch: 9, cuts: [[1], [2, 3]],
                    overrides: [Override(.boundary([1]), owner: a), Override(.boundary([2, 3]))]))
        ]
        + Departure.allCases.map { .remove(NodeID(.max), bootID: 5, $0) }
        + [.admit(member("a", weight: 3, bootID: 77))]
        + [
            .beginHandOff([.positions(after: 0, through: .max)], from: a, to: NodeID(0)),
            .beginHandOff([.keys(from: [], to: [1]), .keys(from: [3], to: nil)], from: a, to: a),
        ]
        + [HandOffReason.drain, .load(percent: 296), .exchange, .clients].map {
            .beginHandOff([.positions(after: 1, through: 2)], from: a, to: NodeID(5), $0)
        }
        + [
            .switchHandOff(0), .switchQuickly(2), .endHandOff(1), .abortHandOff(.max),
            .beginCold(3),
        ]
        + [.steer(.pause), .steer(.resume), .steer(.keep(a)), .steer(.unweigh(NodeID(0)))]
        + [.steer(.drain(.init(a, bootID: .max, isStop: true))), .steer(.weigh(.init(a, 0)))]
        + [.pin(Pin(key: [0, 255], copies: 64)), .unpin([0, 255]), .unpin([])]
        + [.tell([ReportedAddress(member: a, bootID: 5, address: "192.0.2.1")])]
        + [Command.answer(softly: true), Command.answer(softly: false)]
        + AfterOutage.allCases.map { Command.afterOutage($0) }
        + [Command.discardItems(ClientAddress(member("a"), isOpen: true), .auto)]
        + [.flushPrefixes([[0], [97, 58]], sweptThrough: 7), .flushPrefixes([], sweptThrough: 0)]

    @Test func commandsReadBack() throws {
        for command in Self.commands {
            #expect(try Command(protobuf: command.protobuf) == command)
            for cut in 0..<command.protobuf.count {
                _ = try? Command(protobuf: Array(command.protobuf.prefix(cut)))
            }
        }
    }

    @Test func handOffsOfOtherReleasesReadBack() throws {
        let arc = Arc.positions(after: 1, through: 2)
        func bytes(_ reason: UInt64?) -> [UInt8] {
            var writer = ProtobufWriter()
            writer.message(field: 9) { inner in
                inner.part(arc, field: 1)
                inner.fixed64(Self.a.value, field: 2)
                inner.fixed64(5, field: 3)
                if let reason { inner.varint(reason, field: 4) }
            }
            return writer.bytes
        }
        let command = Command.beginHandOff([arc], from: Self.a, to: NodeID(5), .balance)
        // An older release knows no reasons, and a newer one may know more.
        #expect(command.protobuf == bytes(nil))
        for reason in [UInt64?.none, 99] {
            #expect(try Command(protobuf: bytes(reason)) == command)
        }
    }

    static let messages: [Message] = [
        .swim(SWIMInstance.Message(sender: a, bootID: 3, cluster: 4, body: .gossip)),
        .raft(RaftInstance.Message(term: 7, body: .timeoutNow)),
        .leaseRequest(
            LeaseRequest(
                clock: -5, bootID: 2, installedEpoch: 3, settledEpoch: 4, mayVote: true,
                knownFlush: 10, sweptFlush: 9, willVote: true, restampedEpoch: 6,
                restart: .succeedingInPlace, predecessor: 1, passedProbe: 7, loading: .partial)),
        .leaseResponse(
            LeaseResponse(
                clock: .max, bootID: 2, milliseconds: 1_800, settledEpoch: 3, spreadEpoch: 4,
                isNoVoter: true, commitIndex: 5, spreadFlush: 9, sweptFlush: 8, latestFlush: 7,
                isRestartNoted: true, diskQuestion: 7)),
        .rangeReport(
            RangeReport(
                bootID: 3, epoch: 7,
                ranges: [
                    RangeCount(.boundary([]), items: 12_000, cuts: [[1], [2]]),
                    RangeCount(.boundary([9]), items: 0),
                ])),
        .heatReport(
            HeatReport(
                bootID: 3, operations: 9_000,
                arcs: [.init(.position(7), operations: 5, largestKey: 3)])),
        .clients([1, 2]), .restartOrder(bootID: 7), .restartOrder(bootID: 0),
        .handOffReport(HandOffReport(id: 0, news: .caughtUp)),
        .handOffReport(HandOffReport(id: 7, news: .delivered)),
        .handOffReport(HandOffReport(id: 8, news: .undelivered)),
        .handOffReport(HandOffReport(id: .max, news: .failed)),
    ].map { Message(sender: a, bootID: 3, cluster: 4, receiver: NodeID(2), body: $0) }

    @Test func messagesReadBack() throws {
        for message in Self.messages {
            #expect(try Message(protobuf: message.protobuf) == message)
            var open = message
            open.receiver = nil
            #expect(try Message(protobuf: open.protobuf) == open)
            for cut in 0..<message.protobuf.count {
                _ = try? Message(protobuf: Array(message.protobuf.prefix(cut)))
            }
        }
        #expect(throws: ProtobufError.self) { try Message(protobuf: []) }
    }

    @Test func anIdentityReadsBackOrIsNone() {
        var identity = Identity(name: "n", cluster: 5, bootID: 6, incarnation: 7)
        #expect(Identity(framed: identity.framed) == identity)
        identity.isVoteVoid = true
        #expect(Identity(framed: identity.framed) == identity)
        for position in identity.framed.indices {
            var bytes = identity.framed
            bytes[position] ^= 4
            #expect(Identity(framed: bytes) == nil)
        }
        #expect(Identity(framed: []) == nil)
    }

    /// A rejected node may have claimed a learner's name, so that claim must expire.
    @Test func whoSpeaksOnIsTheLearner() {
        let start = Instant(nanoseconds: 0)
        var leaderState = LeaderState(at: start, earlierLeases: .seconds(2))
        let learner = NodeID(7)
        func hear(_ bootID: UInt64, _ milliseconds: Int) -> LeaderState.Hearing {
            leaderState.hear(
                learner, bootID: bootID, learners: [learner],
                at: start.advanced(by: .milliseconds(milliseconds)))
        }
        #expect(hear(1, 0) == .same)
        #expect(hear(2, 10) == .restarted)
        #expect(hear(1, 500) == .outdated, "it may have been under way")
        #expect(hear(1, 1_010) == .restarted, "the other one is gone")
        #expect(hear(1, 1_020) == .same)
        #expect(leaderState.hear(NodeID(8), bootID: 1, learners: [learner], at: start) == .same)
    }
}
