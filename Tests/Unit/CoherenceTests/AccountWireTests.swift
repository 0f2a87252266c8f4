// The encoding of messages about hot keys for people; WireTests and ProtocTests include them in the
// checks of all kinds of messages.
import Primitives
import Testing

@testable import Coherence

@Suite struct AccountWireTests {
    private static let inquiry: CoherenceMessage.Inquiry = {
        var inquiry = CoherenceMessage.Inquiry(number: .max)
        (inquiry.count, inquiry.order, inquiry.historySeconds) = (1_000, 2, 900)
        inquiry.key = [0, 255]
        return inquiry
    }()

    private static let question: CoherenceMessage.Inquiry = {
        var question = CoherenceMessage.Inquiry(number: 1)
        question.usagePrefix = []
        return question
    }()

    private static let account: CoherenceMessage.Account = {
        var account = CoherenceMessage.Account(number: 7)
        account.text = [123, 125]
        account.load.milliseconds = 1_000
        (account.load.operations, account.load.bytes) = (1e9, 0.25)
        (account.load.hits, account.load.misses) = (3, 4)
        account.load.samplingPeriod = 8
        (account.load.connections, account.load.liveBytes, account.load.limitBytes) = (
            5, 6, 1 << 44
        )
        account.load.loops = [0.5, 1, 0.25]
        (account.load.softAnswers, account.load.owedDeletes) = (12, 3)
        (account.load.clientKeys, account.load.forwardedKeys) = (900, 40)
        var near = NearLoad()
        (near.memoryReads, near.socketReads, near.forwardedReads) = (1.5, 2.5, 3.5)
        (near.savedBytes, near.copies) = (4.5, 5)
        account.load.near = near
        account.load.concerns = 9
        var health = NodeHealth()
        (health.outcomes.requests, health.outcomes.ownerless, health.outcomes.refused) = (1, 2, 3)
        (health.outcomes.unanswered, health.outcomes.soft, health.outcomes.writes) = (4, 5, 6)
        (health.outcomes.withoutMemory, health.unreachable) = (7, [NodeID(8)])
        (health.certificateExpiry, health.flashBytes, health.flashLimitBytes) = (9, 10, 11)
        health.flashProblem = "is slow"
        (health.backupBytes, health.reserveBytes, health.backupEvictions) = (12, 13, 14)
        health.isStopping = true
        account.load.health = health
        var note = GuestNote(.troubled, id: NodeID(3), machine: .init(name: "web", address: "::1"))
        (note.concerns, note.health) = (2, NodeHealth())
        account.load.guests = [note]
        account.load.writeWaits = [.init(holder: NodeID(.max), writes: 0.5, nanoseconds: 1e5)]
        var key = CoherenceMessage.Account.Key([107, 0, 255])
        (key.reads, key.writes, key.hits, key.misses) = (1.5, 2.5, 3.5, 4.5)
        (key.bytes, key.error, key.clients, key.lockFreeHits) = (5.5, 6.5, .max, 0.5)
        (key.state, key.since, key.isPinned) = ("write-hot", -1, true)
        (key.valueBytes, key.secondsLeft) = (0, 77)
        key.holders = [.init(NodeID(.max), reads: 9.5), .init(NodeID(0), reads: 0)]
        account.keys = [key, .init([])]
        account.decisions = [
            .init(unixSeconds: .max, key: [1], action: "promote", copies: 3, reason: "r"),
            .init(unixSeconds: 0, key: [], action: "", copies: 0, reason: ""),
        ]
        var usage = CoherenceMessage.PrefixUsage([117, 58])
        (usage.items, usage.bytes, usage.hits, usage.evictions) = (1e6, 2e9, 0.5, 0.25)
        usage.flashBytes = 3
        account.usage = [usage, .init([])]
        return account
    }()

    static let bodies: [CoherenceMessage.Body] = [
        .inquiry(inquiry), .inquiry(question), .inquiry(.init(number: 0)), .account(account),
        .account(.init(number: 0)), .decided(account.decisions), .decided([]),
    ]

    /// The texts from which protoc encodes the same messages.
    static let texts: [(String, CoherenceMessage.Body)] = [
        (
            "inquiry { number: 18446744073709551615 count: 1000 order: 2 history_seconds: 900"
                + " key: \"\\000\\377\" }", .inquiry(inquiry)
        ),
        ("inquiry { number: 1 usage_prefix: \"\" }", .inquiry(question)),
        (
            """
            account {
              number: 7 text: "{}"
              load {
                milliseconds: 1000 operations: 1e9 bytes: 0.25 hits: 3 misses: 4
                sampling_period: 8 connections: 5 live_bytes: 6 limit_bytes: 17592186044416
                loops: 0.5 loops: 1 loops: 0.25 soft_answers: 12 owed_deletes: 3
                client_keys: 900 forwarded_keys: 40 concerns: 9
                health {
                  requests: 1 ownerless: 2 refused: 3 unanswered: 4 soft: 5 writes: 6
                  without_memory: 7 unreachable: 8 certificate_expiry: 9 flash_bytes: 10
                  flash_limit_bytes: 11 flash_problem: "is slow"
                  backup_bytes: 12 reserve_bytes: 13 backup_evictions: 14 is_stopping: true
                }
                near {
                  memory_reads: 1.5 socket_reads: 2.5 forwarded_reads: 3.5 saved_bytes: 4.5
                  copies: 5
                }
                write_waits { holder: 18446744073709551615 writes: 0.5 nanoseconds: 1e5 }
                guests { kind: 1 id: 3 name: "web" address: "::1" concerns: 2 health {} }
              }
              keys {
                key: "k\\000\\377" reads: 1.5 writes: 2.5 hits: 3.5 misses: 4.5 bytes: 5.5
                lock_free_hits: 0.5
                error: 6.5 clients: 18446744073709551615 state: "write-hot" since: -1
                is_pinned: true value_bytes: 0 seconds_left: 77
                holders { node: 18446744073709551615 reads: 9.5 } holders {}
              }
              keys {}
              decisions {
                unix_seconds: 9223372036854775807 key: "\\001" action: "promote" copies: 3
                reason: "r"
              }
              decisions {}
              usage { prefix: "u:" items: 1e6 bytes: 2e9 hits: 0.5 evictions: 0.25 flash_bytes: 3 }
              usage {}
            }
            """, .account(account)
        ),
        (
            """
            decided {
              decisions {
                unix_seconds: 9223372036854775807 key: "\\001" action: "promote" copies: 3
                reason: "r"
              }
              decisions {}
            }
            """, .decided(account.decisions)
        ),
    ]

    private static func isTaken(_ write: (inout ProtobufWriter) -> Void) -> Bool {
        var writer = ProtobufWriter()
        writer.message(field: 13, write)
        return (try? CoherenceMessage(protobuf: writer.bytes)) != nil
    }

    @Test("an account's lists are limited", arguments: [(0, true), (1, false)])
    func listsAreLimited(more: Int, isTaken: Bool) {
        for (field, limit) in [
            (4, CoherenceMessage.accountKeyLimit), (5, CoherenceMessage.decisionLimit),
            (6, CoherenceMessage.accountPrefixLimit),
        ] {
            #expect(
                Self.isTaken { account in
                    for _ in 0..<limit + more { account.message(field: field) { _ in } }
                } == isTaken, "field \(field)")
        }
        #expect(
            Self.isTaken { account in
                account.message(field: 4) { key in
                    for _ in 0..<CoherenceMessage.accountHolderLimit + more {
                        key.message(field: 14) { _ in }
                    }
                }
            } == isTaken)
        #expect(
            Self.isTaken { account in
                account.message(field: 3) {
                    $0.packedFixed64(
                        [UInt64](repeating: 1, count: CoherenceMessage.loopLimit + more), field: 10)
                }
            } == isTaken)
        #expect(
            Self.isTaken { account in
                account.message(field: 3) { load in
                    for _ in 0..<WriteWaits.limit + more {
                        load.message(field: 81) { _ in }
                    }
                }
            } == isTaken)
        var list = ProtobufWriter()
        list.message(field: 14) { decided in
            for _ in 0..<CoherenceMessage.decisionLimit + more {
                decided.message(field: 1) { _ in }
            }
        }
        #expect(((try? CoherenceMessage(protobuf: list.bytes)) != nil) == isTaken)
        let text = [UInt8](repeating: 1, count: CoherenceMessage.accountTextLimit + more)
        #expect(Self.isTaken { $0.bytes(text, field: 2) } == isTaken)
    }

    @Test("usage beyond all memory is read as what fits an integer")
    func limitsUsage() throws {
        var account = CoherenceMessage.Account(number: 1)
        var usage = CoherenceMessage.PrefixUsage([117, 58])
        (usage.items, usage.bytes, usage.hits) = (1e300, -1e300, 5)
        account.usage = [usage]
        let bytes = CoherenceMessage(sender: ann, body: .account(account)).protobuf
        (usage.items, usage.bytes) = (1e15, 0)
        account.usage = [usage]
        #expect(try CoherenceMessage(protobuf: bytes).body == .account(account))
    }

    @Test("a rate that is no number is read as none")
    func readsNumbers() throws {
        for value in [Double.nan, .infinity, -.infinity] {
            var account = CoherenceMessage.Account(number: 1)
            account.load.operations = value
            account.load.loops = [value]
            let bytes = CoherenceMessage(sender: ann, body: .account(account)).protobuf
            account.load.operations = 0
            account.load.loops = [0]
            #expect(try CoherenceMessage(protobuf: bytes).body == .account(account))
        }
    }
}
