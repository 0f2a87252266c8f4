import Glibc
import KilnNear
import Testing
import ToyRegion

@Suite struct NearTests {
    /// A region that a node would share, at a socket of its own.
    private final class Node {
        let path = "/tmp/kiln-near-\(getpid())-\(UInt32.random(in: 0 ... .max)).sock"
        let region: OpaquePointer

        init() throws {
            region = try #require(toy_open(2, 64, 1 << 20))
            toy_lease(region, 0, 1, .max)
            try #require(toy_serve(region, path) == 1)
        }

        // The region stays mapped, because its thread keeps running.
        deinit { unlink(path) }

        func put(_ key: String, _ value: [UInt8]) {
            let stored = toy_put(
                region, key, UInt64(key.utf8.count), value, UInt64(value.count), 0, 0, 1, 0, 1, .max
            )
            #expect(stored == 1)
        }
    }

    @Test func readsValuesUntilTheyAreVoid() throws {
        let node = try Node()
        let near = Near(path: node.path)
        #expect(near.isAttached)
        #expect(near.value("a") == nil)
        for count in [0, 1, 4_096, 4_097, 200_000] {
            let value = (0..<count).map { UInt8(truncatingIfNeeded: $0) }
            node.put("a", value)
            #expect(near.value("a") == value, "\(count) bytes")
        }
        #expect(toy_void(node.region, "a", 1) == 1)
        #expect(near.value("a") == nil)
    }

    @Test func isOfNoUseAndNoHarmWithoutANode() {
        for path in ["/tmp/nobody-serves-this.sock", String(repeating: "a", count: 200)] {
            let near = Near(path: path)
            #expect(!near.isAttached)
            #expect(near.value("a") == nil)
        }
    }
}
