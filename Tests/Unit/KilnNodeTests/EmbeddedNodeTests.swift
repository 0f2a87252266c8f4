import Glibc
import KilnNode
import Testing

@Suite struct EmbeddedNodeTests {
    @Test func servesUntilItIsStopped() throws {
        let node = try EmbeddedNode.start()
        #expect(ask("set a 0 0 1\r\nx\r\n", port: node.port) == "STORED\r\n")
        #expect(ask("get a\r\n", port: node.port) == "VALUE a 0 1\r\nx\r\nEND\r\n")
        node.stop()
        #expect(ask("get a\r\n", port: node.port) == nil)
        node.stop()
    }

    @Test func doesNotRestartItsHost() throws {
        let node = try EmbeddedNode.start()
        #expect(
            ask("kiln restart\r\n", port: node.port)
                == "CLIENT_ERROR kiln: restart: this node is embedded in another program\r\n")
    }

    @Test func saysWhyItDoesNotStart() throws {
        let first = try EmbeddedNode.start()
        var settings = EmbeddedNode.Settings()
        settings.port = first.port
        let error = #expect(throws: EmbeddedNode.StartError.self) {
            try EmbeddedNode.start(settings)
        }
        #expect(error?.description.contains("127.0.0.1:\(first.port)") == true)
        settings.port = 0
        settings.memoryMebibytes = 1
        #expect(throws: EmbeddedNode.StartError.self) { try EmbeddedNode.start(settings) }
    }

    /// In a process of its own, as other tests open files, too.
    @Test func givesBackWhatItTook() async {
        await #expect(processExitsWith: .success) {
            func descriptors() -> Int { (0..<1024).count { fcntl($0, F_GETFD) >= 0 } }
            /// Returns the words of a small system file.
            func words(_ path: String) throws -> [String] {
                let file = try #require(fopen(path, "r"))
                defer { fclose(file) }
                var bytes = [UInt8](repeating: 0, count: 4096)
                let count = fread(&bytes, 1, bytes.count, file)
                return String(decoding: bytes[..<count], as: UTF8.self)
                    .split { $0.isWhitespace }.map(String.init)
            }
            /// Pages of address space and of memory.
            func pages() throws -> [Int] {
                try words("/proc/self/statm").prefix(2).compactMap { Int($0) }
            }
            /// Returns the signals that this thread blocks.
            func blocked() throws -> String? {
                let words = try words("/proc/thread-self/status")
                return words.firstIndex(of: "SigBlk:").map { words[$0 + 1] }
            }
            func run() throws {
                // The node stops when its last reference is released.
                let node = try EmbeddedNode.start()
                try withExtendedLifetime(node) {
                    let answer = ask("set a 0 0 1\r\nx\r\n", port: node.port)
                    try #require(answer == "STORED\r\n")
                }
            }
            let mask = try blocked()
            // The first nodes set up state that all later ones share.
            for _ in 0..<2 { try run() }
            let (files, before) = (descriptors(), try pages())
            for _ in 0..<20 { try run() }
            let end = try pages()
            // Thread heaps may grow a little. Each node reserves gigabytes and preallocates 4 MiB.
            try #require((end[0] - before[0]) >> 18 < 4 && (end[1] - before[1]) >> 8 < 32)
            try #require(descriptors() == files)
            let after = try blocked()
            try #require(mask != nil && after == mask)
        }
    }
}

/// Sends a request on a new connection and returns the reply, or nil if the port is closed.
func ask(_ request: String, port: Int) -> String? {
    let client = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    defer { close(client) }
    var address = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_port = in_port_t(port).bigEndian
    address.sin_addr.s_addr = in_addr_t(0x7F00_0001).bigEndian
    let failure = withUnsafePointer(to: &address) { pointer in
        pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
            connect(client, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
        }
    }
    guard failure == 0 else { return nil }
    let bytes = Array(request.utf8)
    guard send(client, bytes, bytes.count, Int32(MSG_NOSIGNAL)) == bytes.count else { return nil }
    var answer = [UInt8](repeating: 0, count: 256)
    let count = recv(client, &answer, answer.count, 0)
    return count > 0 ? String(decoding: answer[..<count], as: UTF8.self) : nil
}
