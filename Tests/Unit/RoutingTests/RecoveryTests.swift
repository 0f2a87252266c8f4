import Primitives
import Testing

@testable import Routing

/// The decision for every kind of request and every cause.
@Suite struct RecoveryTests {
    private func decide(
        _ kind: RequestKind, _ cause: Recovery.Cause, _ stage: Outage.Stage = .fastFailover,
        age: Int64 = 0, outage: Int64? = nil
    ) -> String {
        let state = Outage.State(stage: stage, age: .milliseconds(outage ?? age))
        let decision = Recovery.decide(kind, cause, state, age: .milliseconds(age))
        let step =
            switch decision.step {
            case .wait(let limit): "\(limit.wholeMilliseconds)"
            case .resend: "resend"
            case .askBackupNode: "backup"
            case .repeatWrite: "repeat"
            case .answer: "answer"
            case .answerLate: "late"
            case .fail: "fail"
            }
        return step + (decision.owesDelete ? "+" : "")
    }

    /// Compares a table that has a line for each kind with the decisions.
    ///
    /// A number is a wait in milliseconds, and `+` an owed delete.
    private func check(_ table: String, _ row: (RequestKind) -> [String]) {
        let lines = table.split(separator: "\n").dropFirst().map {
            $0.split(separator: " ").map(String.init)
        }
        #expect(lines.count == RequestKind.allCases.count)
        for (line, kind) in zip(lines, RequestKind.allCases) {
            #expect(["\(kind)"] + row(kind) == line)
        }
    }

    @Test func everyKindAndCauseWhenAnOutageBegins() {
        check(
            """
            kind          moving  unreachable  late    cannotWait  overtaken  clientGone  unanswered
            read          600     fail         resend  fail        fail       fail        fail
            touchingRead  400     400          resend  answer      fail       fail        answer
            set           400     400          resend  answer+     fail+      fail+       late+
            fill          400     400          resend  answer      fail       fail        late
            delete        800     800          resend  late+       fail+      fail+       late+
            invalidation  400     400          resend  fail+       fail+      fail+       fail+
            replacement   400     400          resend  fail        fail       fail+       fail+
            check         400     400          resend  fail        fail       fail        fail
            counter       900     900          resend  fail        fail       fail        fail
            backedUpRead  60000   backup       resend  fail        fail       fail        backup
            backedUpWrite 5000    5000         resend  fail        fail       fail        repeat
            """
        ) { kind in Recovery.Cause.allCases.map { decide(kind, $0) } }
    }

    @Test func aNewRequestInEveryStageOfAnOutageThatBegan600MillisecondsAgo() {
        check(
            """
            kind           fastFailover  patientFailover  interruption  lasting  cutOff
            read           fail          fail             fail          fail     fail
            touchingRead   400           400              answer        answer   answer
            set            200           answer+          answer+       answer+  fail+
            fill           200           answer           answer        answer   fail
            delete         200           200              200           fail+    fail+
            invalidation   400           400              fail+         fail+    fail+
            replacement    400           400              fail          fail     fail
            check          400           400              fail          fail     fail
            counter        900           900              fail          fail     fail
            backedUpRead   backup        backup           backup        backup   backup
            backedUpWrite  5000          5000             5000          fail     fail
            """
        ) { kind in Outage.Stage.allCases.map { decide(kind, .unreachable, $0, outage: 600) } }
    }

    @Test(arguments: RequestKind.allCases)
    func noWriteIsForgottenAndNoWaitIsEndless(kind: RequestKind) {
        let replaces = [.set, .delete, .invalidation].contains(kind)
        for cause in Recovery.Cause.allCases {
            for stage in Outage.Stage.allCases {
                let last = decide(kind, cause, stage, age: 60_000)
                #expect(["answer", "late", "fail"].contains(where: last.hasPrefix), "\(cause)")
                #expect(!replaces || last.hasSuffix("+"), "\(cause) \(stage)")
            }
        }
    }

    @Test func aLinkPassesThroughItsStates() {
        let end = Instant(nanoseconds: 9)
        let steps: [(LinkHealth.Event, LinkHealth)] = [
            (.heard, .opening), (.opened, .answering), (.fellSilent, .silent),
            (.excused(until: end), .silent), (.heard, .answering),
            (.excused(until: end), .excused(until: end)), (.heard, .excused(until: end)),
            (.timedOut, .excused(until: end)), (.excuseEnded, .answering),
            (.timedOut, .stalled(isSilent: false)), (.fellSilent, .stalled(isSilent: true)),
            (.heard, .stalled(isSilent: false)), (.closed, .closed), (.heard, .closed),
            (.opened, .answering), (.fellSilent, .silent), (.timedOut, .stalled(isSilent: true)),
        ]
        var health = LinkHealth.opening
        for (event, next) in steps {
            health.apply(event)
            #expect(health == next, "after \(event)")
        }
    }
}
