import MemcacheProtocol
import Testing

@testable import Routing

/// The replies that each command gets while its key has no owner.
@Suite struct SoftAnswerTests {
    private func parsed(_ line: String, _ failure: ForwardFailure = .error) -> SoftAnswer? {
        Array("\(line)\r\n".utf8).withUnsafeBytes {
            SoftAnswer($0, failure, RequestParser().forNodes)
        }
    }

    private func text(_ reply: [UInt8]?) -> String? {
        reply.map { String(decoding: $0.dropLast(2), as: UTF8.self) }
    }

    @Test(
        arguments: [
            ("set k 0 0 1", "NOT_STORED", "STORED"), ("add k 0 0 1", "NOT_STORED", "NOT_STORED"),
            ("replace k 0 0 1", "NOT_STORED", nil), ("append k 0 0 1", "NOT_STORED", nil),
            ("prepend k 0 0 1", "NOT_STORED", nil), ("cas k 0 0 1 7", "NOT_FOUND", nil),
            ("incr k 1", "NOT_FOUND", nil), ("decr k 1", "NOT_FOUND", nil),
            ("touch k 1", "NOT_FOUND", nil), ("gat 1 k", "END", "END"),
            ("delete k", nil, "NOT_FOUND"), ("delete k noreply", nil, ""),
            ("set k 0 0 1 noreply", "", ""), ("incr k 1 noreply", "", nil),
            ("ms k 3 O7 c s k", "NS O7 c0 s3 kk", "HD O7 c1 s3 kk"), ("ms k 1 q", "NS", ""),
            ("ms k 1 c E9", "NS c0", "HD c9"), ("ms k 1 ME q", "NS", "NS"),
            ("ms k 1 MA", "NS", nil), ("ms k 1 C7 q", "NF", nil),
            ("ms k 1 c MS B", "NS c0", "HD c1"),
            ("md aw== b k q", nil, "NF kaw== b"), ("md k I", nil, nil), ("md k C7", nil, nil),
            ("ma k q O1", "NF O1", nil), ("ma k N0", "NS", nil),
            ("mg k T1 s v O2", "EN O2", "EN O2"),
            ("mg k T1 q", "", ""),
        ] as [(String, String?, String?)])
    func replies(line: String, early: String?, late: String?) throws {
        let answer = try #require(parsed(line))
        #expect(text(answer.early) == early)
        #expect(text(answer.late) == late)
        #expect(answer.key == Array("k".utf8))
        #expect(answer.isAdd == (line.hasPrefix("add") || line.contains("ME")))
    }

    @Test(arguments: [
        "get k", "mg k v", "mg k N30 T9", "mg k R5", "mg k T1 E4", "ms k 1 G3", "me k",
    ])
    func readsAndExtensionsHaveNone(line: String) { #expect(parsed(line) == nil) }

    @Test func theDeletionForAnOversizedValueDoesNotWait() {
        #expect(parsed("md k q", .silent)?.early == [])
    }
}
