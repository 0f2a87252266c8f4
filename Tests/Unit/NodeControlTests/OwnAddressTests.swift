import Testing

@testable import NodeControl

/// Tests which of its host name's addresses a node advertises.
@Suite struct OwnAddressTests {
    struct Case: CustomTestStringConvertible {
        var found: [String]
        var present = ""
        var bound: String?
        var isLocal = false
        var expected: String
        var testDescription: String { "\(found) \(present) \(bound ?? "*") \(isLocal)" }
    }

    @Test(arguments: [
        Case(found: ["192.0.2.1"], expected: "192.0.2.1"),
        Case(found: ["192.0.2.1"], bound: "10.0.0.1", expected: "192.0.2.1"),
        Case(found: ["192.0.2.1", "10.0.0.1"], bound: "10.0.0.1", expected: "10.0.0.1"),
        // A name server changes the order with each answer.
        Case(found: ["192.0.2.3", "192.0.2.2"], expected: "192.0.2.2"),
        Case(found: ["192.0.2.2", "192.0.2.3"], present: "192.0.2.3", expected: "192.0.2.3"),
        Case(found: ["192.0.2.2"], present: "192.0.2.3", expected: "192.0.2.2"),
        Case(found: ["2001:db8::1", "192.0.2.2"], expected: "192.0.2.2"),
        // Debian's /etc/hosts has the machine's own name at 127.0.1.1.
        Case(found: ["127.0.1.1"], expected: ""),
        Case(found: ["127.0.1.1"], bound: "10.0.0.1", expected: "10.0.0.1"),
        Case(found: ["127.0.0.1"], bound: "127.0.0.1", isLocal: true, expected: "127.0.0.1"),
        Case(found: ["0.0.0.0", "::"], expected: ""),
        Case(found: [], expected: ""),
        Case(found: [], bound: "10.0.0.1", expected: "10.0.0.1"),
    ])
    func choice(_ one: Case) {
        let chosen = OwnAddress.choose(
            among: one.found, present: one.present, bound: one.bound, isLocal: one.isLocal)
        #expect(chosen == one.expected)
    }
}
