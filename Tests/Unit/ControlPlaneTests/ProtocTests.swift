import Placement
import Primitives
import Raft
import SchemaChecks
import Testing

@testable import ControlPlane

/// Checks our encoding and decoding against protoc and proto/control.proto.
@Suite struct ProtocTests {
    private let schema: SchemaCheck

    init() throws { schema = try SchemaCheck("control.proto") }

    private static let caller = LockCaller(node: NodeID(1), bootID: 2, session: 3, request: 4)

    private static let lockCommands: [LockCommand] = [
        .acquire([7], LockClaim(caller: caller, opaque: [8], seconds: 9), waits: true),
        .withdraw([7], caller), .renew([7], token: 8, seconds: 9, caller),
        .release([7], token: 8, caller), .seize([7], caller),
        .expire([EndedLock(name: [7], stamp: 8)]),
        .age([AgedLock(name: [7], stamp: 8, milliseconds: 9)], term: 3),
    ]

    /// Returns a state with every field set.
    private static func state() throws -> CoordinatorState {
        var state = try CoordinatorState(founding: 2, member("a"), RingSettings())
        for command in [
            .pin(Pin(key: [1], copies: 2)), .clientRouting(.byKey), .retire(NodeID(7)),
            .discardItems(ClientAddress(member("b"), isOpen: true), .auto),
            .directClients(at: NodeID(7)),
            .steer(.drain(.init(Member.id(ofName: "a"), bootID: 1))),
            .steer(.weigh(.init(Member.id(ofName: "a"), 3))),
            .admit(member("d")), .remove(Member.id(ofName: "d"), bootID: 1, .died),
            .admit(member("e")), .remove(Member.id(ofName: "e"), bootID: 1, .forgotten),
            .flushLater(DelayedFlush(seconds: 5, unixMilliseconds: 6)),
            .admit(member("c")), .backUp(adding: [], removing: [[2]]),
            .backUpSessions(adding: [[1]], removing: []),
        ] as [Command] { _ = state.apply(command) }
        let backup = try #require(state.topology?.backups.first)
        _ = state.apply(
            .backup(
                BackupReport(id: backup.id, .counted, counts: [BackupCount(items: 2, missing: 1)]),
                of: backup.owner))
        _ = state.flush([[1], [2]], sweptThrough: 0, at: 5)
        _ = state.flush([], sweptThrough: 5, at: 6)
        _ = state.flush([[3]], sweptThrough: 5, at: 7)
        var grants: [LockTable.Grant] = []
        let holder = LockCaller(node: Member.id(ofName: "a"), bootID: 1, session: 3, request: 4)
        var next = holder
        next.request = 5
        let commands: [LockCommand] = [
            .acquire([7], LockClaim(caller: holder, opaque: [8], seconds: 9), waits: true),
            .acquire([7], LockClaim(caller: next, opaque: [], seconds: 9), waits: true),
            .age([AgedLock(name: [7], stamp: 8, milliseconds: 70)], term: 2),
        ]
        for (index, command) in commands.enumerated() {
            _ = state.apply(command, at: UInt64(8 + index), grants: &grants)
        }
        return state
    }

    @Test func everythingPassesThroughProtoc() throws {
        let renewal = LockRenewal(bootID: 1, request: 2, name: [3], token: 4, seconds: 5)
        let verdicts = [.renewed, .notFound, .otherToken, .needsEntry].map {
            Message.Body.lockVerdict(LockVerdict(bootID: 1, request: 2, finding: $0))
        }
        var request = LeaseRequest.blank
        request.testimony = Testimony(epoch: 1, accused: [NodeID(2)], confirmedEpoch: 3)
        request.isNew = true
        var response = LeaseResponse.blank
        response.isForgotten = true
        let aboutWitnesses: [Message.Body] = [
            .leaseRequest(request), .leaseResponse(response),
            .witnessRequest(
                WitnessRequest(clock: 1, installedEpoch: 2, listEpoch: 3, isOverStream: true)),
            .witnessAnswer(
                WitnessAnswer(
                    clock: 1, bootID: 2, isGranted: true, removalEpoch: 3, isOverStream: true)),
        ]
        let others = ([.lockRenewal(renewal)] + verdicts + aboutWitnesses).map {
            Message(sender: NodeID(1), bootID: 3, cluster: 4, receiver: NodeID(2), body: $0)
        }
        for message in PartsTests.messages + others {
            let bytes = try schema.pass(message.protobuf, as: "Message")
            #expect(try Message(protobuf: bytes) == message)
        }
        let aboutAddresses: [Command] = [
            .clientRouting(.mixed), .retire(NodeID(7)),
            .discardItems(ClientAddress(member("b"), isOpen: true), .auto, hidingAt: NodeID(7)),
            .discardAll(keysOf: member("b"), returned: [member("c")]), .raiseGuestLimit,
            .discardAll(keysOf: member("b"), returned: []), .directClients(at: NodeID(7)),
            .flushLater(DelayedFlush(seconds: 5, unixMilliseconds: 6)),
        ]
        let aboutBackups: [Command] = [
            .backUp(adding: [[1]], removing: [[2]]),
            .backUpSessions(adding: [[1]], removing: [[2]]),
            .resumeBackups(on: NodeID(7)),
            .backup(BackupReport(id: 3, .stuck, node: NodeID(8)), of: NodeID(7)),
            .backup(
                BackupReport(id: 3, .counted, counts: [BackupCount(items: 2, missing: 1)]),
                of: NodeID(7)),
            .backupRoles(avoiding: [NodeID(7)]),
        ]
        let locking: [Command] = Self.lockCommands.map { .lock($0) }
        for command in PartsTests.commands + aboutAddresses + aboutBackups + locking {
            let bytes = try schema.pass(command.protobuf, as: "Command")
            #expect(try Command(protobuf: bytes) == command)
        }
        let dated = try schema.pass(
            Command.flush.protobuf(unixMilliseconds: 1_800_000_000_000), as: "Command")
        #expect(try Command(protobuf: dated) == .flush)
        #expect(Command.date(in: dated) == 1_800_000_000_000)
        let state = try Self.state()
        let copy = try schema.pass(state.protobuf, as: "CoordinatorState")
        #expect(try CoordinatorState(snapshot: copy) == state)
        var identity = Identity(name: "n", cluster: 5, bootID: 6, incarnation: 7)
        (identity.isVoteVoid, identity.isNew) = (true, true)
        let content = Array(
            identity.framed.dropFirst(RecordFrame.headBytes).dropLast(RecordFrame.footBytes))
        let framed = RecordFrame.encode(try schema.pass(content, as: "Identity"))
        #expect(Identity(framed: framed) == identity)
        #expect(schema.unmet.isEmpty, "never compared")
    }
}
