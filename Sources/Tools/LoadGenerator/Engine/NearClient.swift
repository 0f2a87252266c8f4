// A program on a near node's machine, for benchmarks and the demo.
import CNearClient
import Glibc
import Platform
import ToolClient

/// Reads a near node's shared memory with the C library, and uses its socket for everything else.
public final class NearClient {
    /// The size of the read buffer; a longer value counts as not being in shared memory.
    static let valueLimit = 4_096
    /// The seconds to wait for the shared memory, and for a copy to appear in it.
    static let timeoutSeconds = 30

    /// The path of the node's socket.
    let path: String
    var connection: LineConnection
    private let handle: OpaquePointer
    private let buffer: UnsafeMutableRawBufferPointer

    /// Connects to the near node at `path`, and attaches to its shared memory.
    public init(path: String) throws(LoadError) {
        let target = ServerTarget(name: path, location: .unix(path: path))
        let connection = try LineConnection(to: target, within: Self.timeoutSeconds * 1_000)
        guard let handle = kiln_near_open(path, nil, nil) else {
            throw .system(call: "kiln_near_open", reason: systemText(errno))
        }
        self.path = path
        self.connection = connection
        self.handle = handle
        buffer = .allocate(byteCount: Self.valueLimit, alignment: 8)
        try wait(for: "its shared memory") { Int(kiln_near_state(handle)) == KILN_NEAR_ATTACHED }
    }

    deinit {
        kiln_near_close(handle)
        buffer.deallocate()
    }

    /// Returns a key's value if it is in shared memory; the bytes are valid until the next call.
    public func readMemory(_ key: String) -> UnsafeRawBufferPointer? {
        var (key, item) = (key, kiln_near_item())
        let answer = key.withUTF8 {
            kiln_near_get(handle, $0.baseAddress, $0.count, buffer.baseAddress, buffer.count, &item)
        }
        guard Int(answer) == KILN_NEAR_HIT else { return nil }
        return UnsafeRawBufferPointer(rebasing: buffer[..<Int(item.size)])
    }

    /// Reads a key as the client libraries do: from shared memory, or else through the socket.
    public func read(_ key: String) throws(LoadError) -> [UInt8]? {
        if let value = readMemory(key) { return Array(value) }
        return try connection.fetch(key)?.value
    }

    /// Reads a key through the socket until it is in shared memory, and returns the number of
    /// reads.
    @discardableResult
    public func awaitCopy(_ key: String) throws(LoadError) -> Int {
        var reads = 0
        try wait(for: "a copy of \(key)") { () throws(LoadError) in
            if readMemory(key) != nil { return true }
            reads += 1
            _ = try connection.fetch(key)
            return readMemory(key) != nil
        }
        return reads
    }

    private func wait(for what: String, _ isDone: () throws(LoadError) -> Bool) throws(LoadError) {
        let end = monotonicNanoseconds() + Int64(Self.timeoutSeconds) * 1_000_000_000
        while try !isDone() {
            guard monotonicNanoseconds() < end else {
                throw .notShared(server: path, what: what, seconds: Self.timeoutSeconds)
            }
            usleep(1_000)
        }
    }
}

extension LineConnection {
    /// Reads the reply to a `set`, and throws unless the value was stored.
    mutating func expectStored(by server: String) throws(LoadError) {
        let line = try readLine()
        guard line == "STORED" else { throw .cannotStore(server: server, reply: line) }
    }
}
