import Placement
import Testing

@testable import NodeControl
@testable import kiln

@Suite struct KnownNamesTests {
    @Test func namesAreSpelledAsPymemcacheSpellsThem() throws {
        let given = try KnownNames(reading: "alias,vip:1,[::1]:2,[::2],::3").addresses
        let address = NodeAddress(host: "cache1.example.test", port: 7)
        let member = Member(name: "n1", client: address, peer: address)
        #expect(
            OwnNames(member, knownAs: given).all == [
                "alias:7", "vip:1", "::1:2", "::2:7", "::3:7", "cache1.example.test:7", "cache1:7",
                "cache1.example:7", "n1:7",
            ])
        #expect(OwnNames.spellings(of: ["192.0.2.1"], port: 7) == ["192.0.2.1:7"])
    }

    @Test(arguments: [
        "", "a:", "a:0", ":1", "a b", "[]", (0...16).map { "h\($0)" }.joined(separator: ","),
    ])
    func invalidNamesAreRefused(text: String) {
        #expect(KnownNames.problem(with: text) != nil)
    }
}
