// Sends the commands of `kiln send`, and passes their replies on unparsed.
import Glibc
import ToolClient

extension MemcachedClient {
    /// The bytes sent at a time, which a writable socket takes without blocking.
    private static let pieceBytes = 4_096
    /// The longest wait for the server, as for other commands.
    private static let timeoutSeconds = 5

    /// Sends commands of the text protocol, and passes their replies to `show` as they arrive.
    public mutating func exchange(
        _ commands: RawCommands, show: ([UInt8]) throws(ConsoleError) -> Void
    ) throws(ConsoleError) {
        var rest = commands.bytes[...]
        while !rest.isEmpty {
            // A server stops reading from a client that does not read its replies.
            guard try awaitSocket() & Int16(POLLOUT) != 0 else {
                try show(receiveIfReady())
                continue
            }
            try connection.send(Array(rest.prefix(Self.pieceBytes)))
            rest = rest.dropFirst(Self.pieceBytes)
        }
        var hasReplied = false
        while true {
            do throws(ConsoleError) {
                try show(receive())
                hasReplied = true
            } catch {
                if case .connectionLost(_, "closed by the server") = error { return }
                guard case .timedOut = error, commands.isEndless, hasReplied else { throw error }
            }
        }
    }

    /// Waits until the socket is readable or writable, and returns the events of `poll`.
    private func awaitSocket() throws(ConsoleError) -> Int16 {
        let events = Int16(POLLIN | POLLOUT)
        var socket = pollfd(fd: connection.channel.descriptor, events: events, revents: 0)
        guard poll(&socket, 1, Int32(Self.timeoutSeconds * 1_000)) != 0 else {
            throw .timedOut(server: connection.name, seconds: Self.timeoutSeconds)
        }
        return socket.revents
    }

    /// Returns the bytes that have arrived; with TLS, a readable socket may have none.
    private func receiveIfReady() throws(ConsoleError) -> [UInt8] {
        limitWaits(milliseconds: 1)
        defer { limitWaits(milliseconds: Self.timeoutSeconds * 1_000) }
        do throws(ConsoleError) { return try receive() } catch {
            guard case .timedOut = error else { throw error }
            return []
        }
    }

    private func receive() throws(ConsoleError) -> [UInt8] {
        let room = UnsafeMutableRawBufferPointer.allocate(byteCount: 1 << 16, alignment: 1)
        defer { room.deallocate() }
        return Array(room[..<(try connection.receive(into: room))])
    }
}
