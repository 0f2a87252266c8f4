import ToolClient
import Testing

@testable import Console

struct ConsoleErrorTests {
    @Test(arguments: [
        ("unknown verb; hotkeys [n=N], why KEY are known", "runs an older release"),
        ("this node is alone: start it with --join", "is a standalone node"),
        ("that member is alive: let it leave", "refused: that member is alive; to remove it, run"),
        ("hot keys are off (--hot-keys)", "refused: hot keys are off (--hot-keys)"),
    ])
    func aNodesRefusalIsRewordedForPeople(_ reason: String, _ start: String) {
        let error = ConsoleError.refused(server: "a:1", reply: "CLIENT_ERROR kiln: \(reason)")
        #expect("\(error)".hasPrefix("a:1 \(start)") && !"\(error)".contains("[n=N]"))
        #expect(error.exitCode == 1)
    }

    @Test func theDefaultPeerPortIsRecognized() {
        let address = ServerTarget.network(host: "a", port: 21_211)
        let lost = ConsoleError.connectionLost(server: "a:21211", reason: "closed by the server")
        let error = lost.explained(at: address, command: "get")
        #expect("\(error)".contains("21211 is the default peer port") && error.exitCode == 75)
        // The error of another server, such as a member that was asked later, stays as it is.
        #expect(lost.explained(at: .network(host: "b", port: 21_211), command: "keys") == lost)
    }
}
