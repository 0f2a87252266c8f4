import ClusterSimulator
import Testing

@Suite struct LoadModelTests {
    @Test(
        "adaptive copies even out what a ring of ten nodes is asked for",
        arguments: [0.9, 0.99, 1.2])
    func evensOut(exponent: Double) throws {
        let model = try LoadModel(nodes: 10, ring: 1, isBalanced: true, keys: 200_000)
        let (none, without) = model.loads(exponent: exponent, .none)
        let (adaptive, hot) = model.loads(exponent: exponent, .adaptive)
        #expect(without == 0 && hot > 10)
        #expect(abs(none.reduce(0, +) - 10) < 1e-6 && abs(adaptive.reduce(0, +) - 10) < 1e-6)
        let (before, after) = (none.max() ?? 0, adaptive.max() ?? 0)
        #expect(after <= 1.10, "\(after)")
        #expect(before > after + 0.1, "\(before), \(after)")
        let (fixed, _) = model.loads(exponent: exponent, .fixed(3))
        #expect(fixed.max() ?? 0 > after)
    }

    @Test("without a law all is as even as the ring")
    func isUniform() throws {
        let model = try LoadModel(nodes: 10, ring: 1, isBalanced: true, keys: 200_000)
        let (loads, hot) = model.loads(exponent: 0, .adaptive)
        #expect(hot == 0 && loads.max() ?? 0 < 1.08)
    }
}
