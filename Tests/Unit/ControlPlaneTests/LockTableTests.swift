import Placement
import Primitives
import Testing

@testable import ControlPlane

/// Tests the holders and the waiters of locks, which every node computes from the log.
@Suite struct LockTableTests {
    private static let name: [UInt8] = Array("jobs".utf8)

    /// A state with members a and b, and the log's length.
    private struct Log {
        var state: CoordinatorState
        var index: UInt64 = 10
        var grants: [LockTable.Grant] = []

        init() throws {
            state = try CoordinatorState(founding: 9, member("a"), RingSettings())
            _ = state.apply(.join(member("b")))
        }

        @discardableResult
        mutating func apply(_ command: LockCommand) -> LockTable.Outcome {
            index += 1
            grants = []
            return state.apply(command, at: index, grants: &grants)
        }

        var lock: Lock? { state.locks.lock(LockTableTests.name) }
    }

    private static func caller(
        _ request: UInt64, session: UInt64 = 0, node: String = "a", bootID: UInt64 = 1
    ) -> LockCaller {
        LockCaller(
            node: Member.id(ofName: node), bootID: bootID,
            session: session == 0 ? request : session,
            request: request)
    }

    private static func acquire(
        _ caller: LockCaller, opaque: String = "", seconds: Int = 5, waits: Bool = true,
        name: [UInt8] = name
    ) -> LockCommand {
        .acquire(
            name, LockClaim(caller: caller, opaque: Array(opaque.utf8), seconds: seconds),
            waits: waits)
    }

    @Test func theTokenIsTheEntrysIndexAndRisesWithEachHolder() throws {
        var log = try Log()
        #expect(log.apply(Self.acquire(Self.caller(1))) == .granted(token: 11))
        #expect(log.apply(Self.acquire(Self.caller(2))) == .queued)
        #expect(log.apply(.release(Self.name, token: 11, Self.caller(3))) == .done)
        #expect(log.lock?.token == 13)
        #expect(log.apply(.release(Self.name, token: 13, Self.caller(4))) == .done)
        #expect(log.lock == nil, "a lock that nobody holds takes no room")
        #expect(log.apply(Self.acquire(Self.caller(5))) == .granted(token: 15))
    }

    @Test func whoCameFirstIsFirst() throws {
        var log = try Log()
        log.apply(Self.acquire(Self.caller(1)))
        for request in 2...6 as ClosedRange<UInt64> {
            let node = request.isMultiple(of: 2) ? "a" : "b"
            #expect(log.apply(Self.acquire(Self.caller(request, node: node))) == .queued)
        }
        #expect(log.apply(.withdraw(Self.name, Self.caller(4))) == .done)
        #expect(log.apply(.withdraw(Self.name, Self.caller(4))) == .notFound)
        var order: [UInt64] = []
        while let lock = log.lock {
            order.append(lock.holder.caller.request)
            #expect(log.apply(.release(Self.name, token: lock.token, lock.holder.caller)) == .done)
            #expect(
                log.grants.map(\.claim.caller.request) == log.lock.map {
                    [$0.holder.caller.request]
                } ?? [])
        }
        #expect(order == [1, 2, 3, 5, 6])
        #expect(log.state.locks.waiterCount == 0)
    }

    @Test func whoDoesNotWaitIsToldAtOnce() throws {
        var log = try Log()
        log.apply(Self.acquire(Self.caller(1)))
        #expect(log.apply(Self.acquire(Self.caller(2), waits: false)) == .held)
        #expect(log.lock?.waiters.isEmpty == true)
    }

    @Test func onlyTheHoldersTokenReleasesAndRenews() throws {
        var log = try Log()
        log.apply(Self.acquire(Self.caller(1)))
        #expect(log.apply(.release(Self.name, token: 10, Self.caller(2))) == .otherToken)
        #expect(
            log.apply(.renew(Self.name, token: 10, seconds: 9, Self.caller(2))) == .otherToken)
        #expect(log.apply(.renew(Self.name, token: 11, seconds: 9, Self.caller(2))) == .done)
        #expect(log.lock?.holder.seconds == 9)
        #expect(log.lock?.token == 11)
        #expect(log.apply(.release(Self.name, token: 11, Self.caller(2))) == .done)
        #expect(log.apply(.release(Self.name, token: 11, Self.caller(2))) == .notFound)
        #expect(log.apply(.renew(Self.name, token: 11, seconds: 9, Self.caller(2))) == .notFound)
    }

    @Test func anEndThatComesLateIsVoid() throws {
        var log = try Log()
        log.apply(Self.acquire(Self.caller(1)))
        let late = EndedLock(name: Self.name, stamp: 11)
        log.apply(.renew(Self.name, token: 11, seconds: 9, Self.caller(2)))
        log.apply(.expire([late]))
        #expect(log.lock?.token == 11, "the holder has been heard of since")
        log.apply(Self.acquire(Self.caller(3)))
        log.apply(.expire([EndedLock(name: Self.name, stamp: 12), late]))
        #expect(log.lock?.token == log.index)
        #expect(log.grants.map(\.token) == [log.index])
        let next = log.lock
        log.apply(.expire([late, EndedLock(name: [1], stamp: 1)]))
        #expect(log.lock == next)
    }

    @Test func aRepeatedRequestGivesTheSameToken() throws {
        var log = try Log()
        let first = Self.acquire(Self.caller(1, session: 7), opaque: "x")
        #expect(log.apply(first) == .granted(token: 11))
        #expect(log.apply(first) == .repeated(token: 11), "doubled on its way")
        #expect(log.lock?.stamp == 11)
        #expect(
            log.apply(Self.acquire(Self.caller(2, session: 7), opaque: "x"))
                == .granted(token: 11))
        #expect(log.lock?.stamp == 13, "its time begins anew")
        // Another caller may use the same counter, but a 16-byte name is unique.
        #expect(log.apply(Self.acquire(Self.caller(3, session: 8), opaque: "x")) == .queued)
        #expect(log.apply(Self.acquire(Self.caller(4, session: 7), opaque: "y")) == .queued)
        let unique = "0123456789abcdef"
        #expect(log.apply(Self.acquire(Self.caller(5), opaque: unique)) == .queued)
        #expect(log.apply(Self.acquire(Self.caller(6, node: "b"), opaque: unique)) == .queued)
        #expect(log.lock?.waiters.map(\.caller.request) == [3, 4, 6], "it keeps its place")
    }

    @Test func whoHasGoneGivesBackOnlyWhatIsStillItsOwn() throws {
        var log = try Log()
        let unique = "0123456789abcdef"
        let (first, second) = (Self.caller(1), Self.caller(2, node: "b"))
        #expect(log.apply(Self.acquire(first, opaque: unique)) == .granted(token: 11))
        #expect(log.apply(Self.acquire(second, opaque: unique)) == .granted(token: 11))
        #expect(log.apply(.withdraw(Self.name, first)) == .notFound, "it has come back since")
        // Entries may have been reordered, so it is unknown which of the two the client has seen.
        #expect(log.apply(.withdraw(Self.name, second)) == .notFound)
        #expect(log.lock?.token == 11)
        log.apply(.release(Self.name, token: 11, second))
        log.apply(Self.acquire(Self.caller(3)))
        log.apply(Self.acquire(Self.caller(4)))
        #expect(log.apply(.withdraw(Self.name, Self.caller(3))) == .done)
        #expect(log.grants.map(\.claim.caller.request) == [4])
    }

    @Test func nobodyIsGivenALockWhoseNodeIsGone() throws {
        var log = try Log()
        #expect(log.apply(Self.acquire(Self.caller(1, node: "c"))) == .stranger)
        #expect(log.apply(Self.acquire(Self.caller(1, bootID: 2))) == .stranger)
        log.apply(Self.acquire(Self.caller(1, node: "b")))
        let held = log.index
        log.apply(Self.acquire(Self.caller(2, node: "b")))
        log.apply(Self.acquire(Self.caller(3)))
        _ = log.state.apply(.remove(Member.id(ofName: "b"), bootID: 1, .died))
        #expect(log.lock?.waiters.map(\.caller.request) == [3])
        #expect(log.lock?.token == held, "a holder has its time: it may come back by another node")
        #expect(log.state.locks.waiterCount == 1)
        log.apply(.expire([EndedLock(name: Self.name, stamp: held)]))
        #expect(log.lock?.holder.caller.request == 3)
        // A restarted node knows nothing about the clients of its previous process.
        log.apply(Self.acquire(Self.caller(4)))
        _ = log.state.apply(.join(member("a", bootID: 2)))
        #expect(log.lock?.waiters.isEmpty == true)
    }

    @Test func aLockCanBeTakenAway() throws {
        var log = try Log()
        #expect(log.apply(.seize(Self.name, Self.caller(1))) == .notFound)
        log.apply(Self.acquire(Self.caller(1)))
        log.apply(Self.acquire(Self.caller(2)))
        #expect(log.apply(.seize(Self.name, Self.caller(3))) == .done)
        #expect(log.lock?.holder.caller.request == 2)
        #expect(log.apply(.release(Self.name, token: 12, Self.caller(1))) == .otherToken)
    }

    @Test func nonsenseIsRefused() throws {
        var log = try Log()
        let caller = Self.caller(1)
        #expect(log.apply(Self.acquire(caller, seconds: 0)) == .impossible)
        #expect(log.apply(Self.acquire(caller, seconds: 86_401)) == .impossible)
        #expect(log.apply(Self.acquire(caller, name: [])) == .impossible)
        let long = [UInt8](repeating: 65, count: 251)
        #expect(log.apply(Self.acquire(caller, name: long)) == .impossible)
        #expect(
            log.apply(Self.acquire(caller, opaque: String(repeating: "x", count: 32)))
                == .impossible)
        log.apply(Self.acquire(caller))
        #expect(log.apply(.renew(Self.name, token: 16, seconds: 0, caller)) == .impossible)
        var nobody = CoordinatorState()
        #expect(nobody.apply(Self.acquire(caller), at: 1, grants: &log.grants) == .stranger)
    }

    @Test func thereAreBounds() throws {
        var log = try Log()
        log.apply(Self.acquire(Self.caller(1)))
        for request in 0..<UInt64(LockTable.queueLimit) {
            #expect(log.apply(Self.acquire(Self.caller(request + 2))) == .queued)
        }
        #expect(log.apply(Self.acquire(Self.caller(5_000))) == .tooMany)
        for number in 1..<LockTable.lockLimit {
            let name = Array("lock \(number)".utf8)
            log.apply(Self.acquire(Self.caller(10_000), name: name))
        }
        #expect(log.state.locks.locks.count == LockTable.lockLimit)
        #expect(log.apply(Self.acquire(Self.caller(9), name: [1])) == .tooMany)
        #expect(try CoordinatorState(snapshot: log.state.protobuf) == log.state)
        // Removing one lock makes room.
        log.apply(.seize(Array("lock 7".utf8), Self.caller(9)))
        #expect(log.apply(Self.acquire(Self.caller(9), name: [1])) == .granted(token: log.index))
    }

    @Test func whatIsLeftIsForgottenWhenAHolderIsHeardOf() throws {
        var log = try Log()
        log.apply(Self.acquire(Self.caller(1), opaque: "a request of its own"))
        func age(_ stamp: UInt64) -> LockCommand {
            .age([AgedLock(name: Self.name, stamp: stamp, milliseconds: 900)], term: 4)
        }
        log.apply(age(10))
        #expect(log.lock?.left == nil, "it was heard of since")
        log.apply(age(11))
        #expect(log.lock?.left == Lock.Remainder(milliseconds: 900, term: 4))
        log.apply(.renew(Self.name, token: 11, seconds: 5, Self.caller(2)))
        #expect(log.lock?.left == nil && log.lock?.stamp == log.index)
        log.apply(age(log.index))
        log.apply(Self.acquire(Self.caller(3), opaque: "a request of its own"))
        #expect(log.lock?.left == nil)
        log.apply(age(log.index))
        log.apply(Self.acquire(Self.caller(4)))
        #expect(log.lock?.left != nil)
        log.apply(.release(Self.name, token: 11, Self.caller(5)))
        #expect(log.lock?.left == nil, "the next one has its whole time")
    }

    /// The previous release knows neither field, and the log must hold only commands that it knows.
    @Test func nodesOfTheFormerReleaseReadThatNothingHasEnded() throws {
        let command = Command.lock(
            .age([AgedLock(name: Self.name, stamp: 9, milliseconds: 1_500)], term: 3))
        var outer = ProtobufReader(command.protobuf)
        let field = try #require(try outer.nextField())
        var fields: [Int: UInt64] = [:]
        var reader = try outer.message(field)
        while let field = try reader.nextField() {
            if field.number == 1 {
                fields[1] = try reader.varint(field)
            } else {
                fields[field.number] = 0
                try reader.skip(field)
            }
        }
        #expect(field.number == 60 && fields[1] == 5 && fields[8] == nil)
        #expect(fields.keys.allSatisfy { [1, 2, 9, 10].contains($0) })
    }

    @Test func commandsAndSnapshotsKeepTheirMeaning() throws {
        let caller = Self.caller(3, session: 4, node: "b", bootID: 5)
        let commands: [LockCommand] = [
            Self.acquire(caller, opaque: "x", waits: true),
            Self.acquire(caller, seconds: 1, waits: false), .withdraw(Self.name, caller),
            .renew(Self.name, token: 8, seconds: 7, caller),
            .release(Self.name, token: 1 << 40, caller), .seize(Self.name, caller),
            .expire([EndedLock(name: Self.name, stamp: 9), EndedLock(name: [0], stamp: 10)]),
            .age([AgedLock(name: Self.name, stamp: 9, milliseconds: 1_500)], term: 3),
        ]
        for command in commands {
            #expect(try Command(protobuf: Command.lock(command).protobuf) == .lock(command))
        }
        var log = try Log()
        log.apply(Self.acquire(Self.caller(1), opaque: "me"))
        log.apply(Self.acquire(Self.caller(2, node: "b")))
        log.apply(Self.acquire(Self.caller(3), name: [0, 255]))
        log.apply(.age([AgedLock(name: Self.name, stamp: 11, milliseconds: 70)], term: 2))
        let copy = try CoordinatorState(snapshot: log.state.protobuf)
        #expect(copy == log.state)
        #expect(copy.locks.waiterCount == 1 && copy.locks.lock(Self.name)?.left?.term == 2)
        let bytes = log.state.protobuf
        for cut in bytes.indices { _ = try? CoordinatorState(snapshot: Array(bytes.prefix(cut))) }
    }
}
