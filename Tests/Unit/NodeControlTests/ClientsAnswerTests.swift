import Testing

@testable import NodeControl

@Test(arguments: [(120, "120 s"), (600, "10 min"), (7_200, "120 min"), (86_280, "24 h")])
func aWaitIsGivenInAFittingUnit(_ seconds: Int, _ text: String) {
    #expect(ClientsAnswer.waitText(seconds: seconds) == text)
}
