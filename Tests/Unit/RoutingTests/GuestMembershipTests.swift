import Placement
import Primitives
import Testing

@testable import Routing

private let (production, staging, founded): (UInt64, UInt64, UInt64) = (1, 2, 3)

private func time(_ milliseconds: Int64) -> Instant {
    Instant(nanoseconds: milliseconds * 1_000_000)
}

private func address(_ host: String) -> NodeAddress { NodeAddress(host: host, port: 11_211) }

private func member(_ name: String) -> Member {
    Member(name: name, client: address(name), peer: address(name))
}

extension GuestMembership {
    /// Creates a guest that has joined `production` at time 0.
    fileprivate init(joinedWith answers: [UInt64?]) {
        self.init(servers: answers.count)
        hear(answers, at: -500)
        #expect(offer(production, at: 0) == .install)
    }

    fileprivate mutating func hear(_ answers: [UInt64?], at milliseconds: Int64) {
        for (server, named) in answers.enumerated() {
            record(named, from: server, at: time(milliseconds))
        }
    }

    fileprivate mutating func offer(
        _ source: UInt64, at milliseconds: Int64, leaseEnd: Int64 = 0
    ) -> Verdict {
        review(epoch: epoch + 1, of: source, leaseEnd: time(leaseEnd), at: time(milliseconds))
    }
}

@Suite struct GuestMembershipTests {
    @Test func theFirstAnswerDoesNotOutrunTheMajority() {
        var guest = GuestMembership(servers: 3)
        guest.hear([staging], at: 0)
        #expect(guest.offer(staging, at: 499) == .ignore)
        guest.hear([staging, production, production], at: 499)
        #expect(guest.offer(staging, at: 60_000) == .ignore)
        #expect(guest.offer(production, at: 60_000) == .install)
    }

    @Test func aMajorityNeedsNoWait() {
        var guest = GuestMembership(servers: 3)
        guest.hear([production, nil, production], at: 0)
        #expect(guest.offer(production, at: 0) == .install)
    }

    @Test func oneServerIsEnoughAfterAWait() {
        var guest = GuestMembership(servers: 3)
        guest.hear([nil, production], at: 0)
        #expect(guest.offer(production, at: 499) == .ignore)
        #expect(guest.offer(production, at: 500) == .install)
    }

    @Test func aTieEndsTheSameInEveryOrder() {
        var (one, other) = (GuestMembership(servers: 2), GuestMembership(servers: 2))
        one.hear([production, staging], at: 0)
        other.hear([staging, production], at: 0)
        #expect(one.choice(at: time(0)) != nil)
        #expect(one.choice(at: time(0)) == other.choice(at: time(0)))
    }

    @Test func onlyNewerTablesAreInstalled() {
        var guest = GuestMembership(joinedWith: [production])
        let verdicts = [5, 5, 4, 6].map {
            guest.review(epoch: $0, of: production, leaseEnd: time(0), at: time(0))
        }
        #expect(verdicts == [.install, .ignore, .ignore, .install])
    }

    @Test(arguments: [[nil, nil, staging], [founded, nil, staging], [nil, production, staging]])
    func aSilentClusterIsNeverLeft(_ answers: [UInt64?]) {
        var guest = GuestMembership(joinedWith: [production, production, staging])
        guest.hear(answers, at: 1_000)
        #expect(guest.offer(staging, at: 3_600_000) == .ignore)
        #expect(guest.offer(founded, at: 3_600_000) == .ignore)
    }

    @Test func aLastingMajorityWinsOverAServingCluster() {
        var guest = GuestMembership(joinedWith: [production, nil, nil])
        guest.hear([production, staging, staging], at: 1_000)
        guest.hear([production, staging, nil], at: 3_000)
        #expect(!guest.isOutvoted)
        guest.hear([production, staging, staging], at: 4_000)
        #expect(guest.isOutvoted)
        #expect(guest.offer(staging, at: 8_999, leaseEnd: 10_000) == .ignore)
        #expect(guest.offer(staging, at: 9_000, leaseEnd: 10_000) == .changeCluster)
    }

    @Test func aClusterThatAnswersWhereverTheLostOneDidReplacesIt() {
        var guest = GuestMembership(joinedWith: [production, nil, nil, nil])
        guest.hear([production, production], at: 1_000)
        guest.hear([founded, nil], at: 2_000)
        #expect(guest.offer(founded, at: 60_000) == .ignore)
        guest.hear([founded, founded], at: 60_000)
        #expect(guest.offer(founded, at: 74_999, leaseEnd: 70_000) == .ignore)
        #expect(guest.offer(founded, at: 75_000, leaseEnd: 70_000) == .changeCluster)
    }

    @Test func aStartWaitsForTheRememberedCluster() {
        var guest = GuestMembership(servers: 3, previous: production, answeredAt: [0, 1])
        guest.hear([nil, nil, staging], at: 0)
        #expect(guest.offer(staging, at: 3_600_000) == .ignore)
        #expect(guest.offer(production, at: 3_600_000) == .install)
        #expect(guest.ownServers == [0, 1])
    }

    @Test func aRememberedMemberServesWhileAllServersAreSilent() {
        var guest = GuestMembership(servers: 1, previous: production, answeredAt: [0])
        #expect(guest.offer(production, at: 0) == .ignore)
        #expect(guest.offer(production, at: 500) == .install)
    }

    @Test(
        arguments: [([founded, founded, nil], 0), ([founded, nil, nil], 5_000)]
            as [([UInt64?], Int64)])
    func aStartGivesUpTheRememberedClusterByTheSameRules(_ answers: [UInt64?], _ wait: Int64) {
        var guest = GuestMembership(servers: 3, previous: production, answeredAt: [0])
        guest.hear(answers, at: 0)
        if wait > 0 { #expect(guest.offer(founded, at: wait - 1) == .ignore) }
        #expect(guest.offer(founded, at: wait) == .install)
    }
}

@Suite struct KnownClusterTests {
    private let servers = ["a", "b"].map(address)

    @Test func itKeepsSomeMembersThatAreNeitherListedNorNear() throws {
        var near = member("near")
        near.isNear = true
        let others = (0..<20).map { member("n\($0)") }
        let written = KnownCluster(
            production, members: [member("a"), near] + others, servers: servers, answeredAt: [1])
        let known = try KnownCluster(protobuf: written.protobuf)
        #expect(known == written && known.format == 1)
        #expect(known.members == others.prefix(KnownCluster.memberLimit).map(\.client))
    }

    @Test func itAppliesOnlyToTheSameServersInAnyOrder() {
        let known = KnownCluster(production, members: [], servers: servers, answeredAt: [1])
        #expect(known.applies(to: servers.reversed()) && !known.applies(to: [servers[0]]))
        #expect(known.membership(servers: servers.reversed()).ownServers == [0])
    }
}

@Suite struct ListedMembersTests {
    @Test(
        arguments: [
            (["a"], []), (["x"], ["x"]), (["a", "x"], ["x"]), (["a", "x", "b"], []),
            (["x", "a", "y"], ["x", "y"]),
        ] as [([String], [String])])
    func twoServersMustBeMembersOrTheOnlyOne(_ servers: [String], _ reported: [String]) {
        var listed = ListedMembers(servers: servers.map(address))
        let members = ["a", "b", "c"].map(member)
        #expect(listed.review(members, at: time(0)).isEmpty)
        #expect(listed.review(members, at: time(4_999)).isEmpty)
        #expect(listed.review(members, at: time(5_000)) == reported.map(address))
    }

    @Test func anAliasCountsWhileItsNodeIsAMember() {
        var listed = ListedMembers(servers: [address("alias")])
        listed.record(member("a").id, from: 0)
        #expect(listed.isMember(0, of: [member("a")]) && !listed.isMember(0, of: [member("b")]))
    }
}
