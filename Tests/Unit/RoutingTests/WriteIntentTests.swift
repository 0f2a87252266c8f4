import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

/// The kind of each command, and the replies that it can get without an owner.
@Suite struct WriteIntentTests {
    private func intent(
        _ line: String, _ failure: ForwardFailure = .error, isFill: Bool = false,
        isBackedUp: Bool = false
    ) -> WriteIntent? {
        var command = PeerCommand(.set, KeyHash(value: 1), failure)
        (command.isFill, command.isBackedUp) = (isFill, isBackedUp)
        let request = PendingRequest(
            command, of: .nobody, slot: 0, isUnordered: false, at: Instant(nanoseconds: 0))
        return WriteIntent(request, Array("\(line)\r\n".utf8), RequestParser().forNodes)
    }

    private func text(_ reply: [UInt8]?) -> String? {
        reply.map { String(decoding: $0.dropLast(2), as: UTF8.self) }
    }

    @Test(
        arguments: [
            ("set k 0 0 1", .set, "NOT_STORED", "STORED"), ("set k 0 0 1 noreply", .set, "", ""),
            ("ms k 3 O7 c s k", .set, "NS O7 c0 s3 kk", "HD O7 c1 s3 kk"),
            ("ms k 1 q", .set, "NS", ""), ("ms k 1 c E9", .set, "NS c0", "HD c9"),
            ("ms k 1 c MS B", .set, "NS c0", "HD c1"),
            ("add k 0 0 1", .fill, "NOT_STORED", "NOT_STORED"), ("ms k 1 ME q", .fill, "NS", "NS"),
            ("delete k", .delete, nil, "NOT_FOUND"), ("delete k noreply", .delete, nil, ""),
            ("md aw== b k q", .delete, nil, "NF kaw== b"), ("gat 1 k", .touchingRead, "END", nil),
            ("mg k T1 s v O2", .touchingRead, "EN O2", nil),
            ("mg k T1 v q", .touchingRead, "", nil),
        ] as [(String, RequestKind, String?, String?)])
    func someCommandsHaveReplies(line: String, kind: RequestKind, early: String?, late: String?)
        throws
    {
        let write = try #require(intent(line, isFill: kind == .fill))
        #expect(write.kind == kind && write.key == Array("k".utf8))
        #expect(text(write.answer.early) == early && text(write.answer.late) == late)
    }

    @Test(
        arguments: [
            ("add k 0 0 1", .check, nil), ("ms k 1 ME", .check, nil), ("touch k 1", .check, nil),
            ("mg k T1", .check, nil), ("incr k 1", .counter, nil), ("decr k 1", .counter, nil),
            ("ma k N0", .counter, nil), ("replace k 0 0 1", .replacement, nil),
            ("append k 0 0 1", .replacement, nil), ("ms k 1 MP", .replacement, nil),
            ("cas k 0 0 1 7", .replacement, 7), ("ms k 1 C7 q", .replacement, 7),
            ("ms k 1 C7 I", .replacement, nil), ("md k C7", .replacement, 7),
            ("md k I", .invalidation, nil), ("touch k -1", .invalidation, nil),
            ("gat -1 k", .invalidation, nil), ("mg k T-1 v", .invalidation, nil),
            ("prepend k 0 0 1 noreply", .invalidation, nil),
            ("cas k 0 0 1 7 noreply", .invalidation, 7),
        ] as [(String, RequestKind, UInt64?)])
    func theOthersNeedAnOwner(line: String, kind: RequestKind, cas: UInt64?) throws {
        let write = try #require(intent(line))
        #expect(write.kind == kind && write.cas == cas)
        #expect(write.answer.early == nil && write.answer.late == nil)
    }

    @Test(arguments: [
        "get k", "mg k v", "mg k N30 T9", "mg k R5", "mg k T1 E4", "ms k 1 G3", "me k",
    ])
    func readsAndExtensionsHaveNone(line: String) { #expect(intent(line) == nil) }

    @Test func onlyADeletionOfABackedUpKeyHasOne() {
        let lines = ["set k 0 0 1", "touch k -1", "md k I", "delete k"]
        #expect(lines.map { intent($0, isBackedUp: true)?.kind } == [nil, nil, nil, .delete])
        #expect(intent("md k q", .silent, isBackedUp: true)?.kind == .invalidation)
    }
}
