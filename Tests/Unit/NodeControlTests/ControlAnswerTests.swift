import ControlPlane
import Testing

@testable import NodeControl

@Suite struct ControlAnswerTests {
    @Test(
        "programs decide by these texts",
        arguments: [
            (ControlAnswer.json("{}"), "VALUE kiln 0 2\r\n{}\r\nEND\r\n"),
            (.json("{\"n\":\"ü\"}"), "VALUE kiln 0 10\r\n{\"n\":\"ü\"}\r\nEND\r\n"),
            (.refused("no such verb"), "CLIENT_ERROR kiln: no such verb\r\n"),
            (.unavailable("no leader"), "SERVER_ERROR kiln: no leader\r\n"),
            (.flushed, "OK\r\n"), (.flushIncomplete, "SERVER_ERROR flush incomplete\r\n"),
            (.failed("no leader"), "SERVER_ERROR no leader\r\n"),
            (.invalid("bad lock"), "CLIENT_ERROR bad lock\r\n"),
            (.statistics("END\r\n"), "END\r\n"),
        ])
    func texts(answer: ControlAnswer, text: String) {
        #expect(answer.text == text)
        #expect(answer.text(repeating: "7") == text)
    }

    @Test(
        "what a client sent with its lock comes back, but not with an error",
        arguments: [
            (LockAnswer.held(token: 5), "HD c5 O7\r\n"), (.done, "HD O7\r\n"),
            (.taken, "NS O7\r\n"),
            (.notFound, "NF O7\r\n"), (.otherToken, "EX O7\r\n"),
            (.tooMany, "SERVER_ERROR too many locks or waiters\r\n"),
        ])
    func locks(answer: LockAnswer, text: String) {
        #expect(ControlAnswer.lock(answer).text(repeating: "7") == text)
        #expect(ControlAnswer.lock(answer).text == text.replacing(" O7", with: ""))
    }

    @Test func aClientThatWantsNoAnswerHearsOfAFlushThatIsNotDone() {
        #expect(ControlAnswer.flushed.isSuccess && !ControlAnswer.flushIncomplete.isSuccess)
        #expect(!ControlAnswer.failed("no leader").isSuccess)
    }
}
