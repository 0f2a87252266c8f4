import Coherence
import DataPlane
import MemcacheProtocol
import Primitives
import Testing

@testable import Routing

extension Bench {
    /// Returns the handle of a connection that already has a reply queue.
    func handle(_ number: ConnectionNumber) -> RoutedConnection {
        var connection = RoutedConnection(1, isPeer: router.responder.replies.isPeer(number))
        connection.queue = number
        return connection
    }

    /// Calls `body` with a text command in the form that the router executes.
    func withCommand<Result>(
        _ text: String, isPart: Bool = false, _ body: (KeyedCommand) -> Result
    ) -> Result {
        withUnsafePointer(to: command(text)) { command in
            Array(text.utf8).withUnsafeBytes { input in
                key(in: text).withUnsafeBytes { key in
                    let (verb, exptime) = (command.pointee.verb, Int32(command.pointee.exptime))
                    let form: KeyedCommand.Form =
                        [.get, .gets, .gat, .gats].contains(verb)
                        ? .retrieval(verb, exptime: exptime, isPart: isPart)
                        : .text(ReceivedCommand(command, in: input, at: 0))
                    return body(KeyedCommand(form, key: key, hash: KeyHash(of: key.bytes)))
                }
            }
        }
    }

    /// Calls `body` with a binary request in the form that the router executes.
    func withRequest<Result>(
        _ opcode: BinaryOpcode, _ key: String, extras: Int = 0, value: String = "",
        _ body: (KeyedCommand) -> Result
    ) -> Result {
        var header = BinaryHeader(magic: BinaryHeader.requestMagic, code: opcode.rawValue)
        (header.keyCount, header.extrasCount) = (UInt16(key.utf8.count), UInt8(extras))
        header.bodyCount = UInt32(extras + key.utf8.count + value.utf8.count)
        var writer = ByteWriter(capacity: 64)
        header.append(to: &writer)
        let bytes =
            Array(writer.unsafeBytes) + [UInt8](repeating: 0, count: extras)
            + Array((key + value).utf8)
        var (command, head) = (Command(verb: .quit, lineCount: 0), BinaryHead(code: 0))
        let status = BinaryRequestParser().parse(
            bytes.span.bytes, from: 0, into: &command, head: &head)
        #expect(status == .complete)
        let (hash, range) = (hash(key), command.key)
        return withUnsafePointer(to: command) { command in
            withUnsafePointer(to: head) { head in
                bytes.withUnsafeBytes { input in
                    body(
                        KeyedCommand(
                            .binary(ReceivedCommand(command, in: input, at: 0), head),
                            key: UnsafeRawBufferPointer(rebasing: input[range]), hash: hash))
                }
            }
        }
    }

    /// Executes a command on a key of this node, as an event loop does.
    func submit(_ command: KeyedCommand, of connection: ConnectionNumber) -> Execution {
        var handle = handle(connection)
        let execution = router.execute(
            command, of: &handle, notBefore: .lowest, in: &host.shard, reply: &reply)
        _ = router.finish(execution, command, of: &handle, behind: &reply)
        return execution
    }

    /// Offers a read to the loop's own copy until that may exist, and returns its last reply.
    ///
    /// `route` is nil for a key of this node.
    func readHot(
        _ read: KeyedCommand, _ route: KeyRoute? = nil, region: Int? = nil,
        notBefore: Version = .lowest, of connection: ConnectionNumber, tries: Int = 17
    ) -> String? {
        router.listHotKeys([read.hash])
        let handle = handle(connection)
        defer { reply.removeAll() }
        for _ in 0..<tries {
            let result =
                if let route {
                    router.readHot(read, route, of: handle, region: region, reply: &reply)
                } else {
                    router.readHot(read, notBefore: notBefore, of: handle, reply: &reply)
                }
            if result != nil { return String(decoding: reply.bytes.unsafeBytes, as: UTF8.self) }
        }
        return nil
    }

    /// Returns where a client's single-key command is served.
    func place(_ text: String, of connection: ConnectionNumber) -> KeyPlace {
        var handle = handle(connection)
        return withUnsafePointer(to: command(text)) { command in
            key(in: text).withUnsafeBytes {
                router.place(command, $0, KeyHash(of: $0.bytes), of: &handle)
            }
        }
    }

    /// Returns the replies that a connection's client gets now, from the buffer and the queue.
    func deliver(_ connection: ConnectionNumber) -> String {
        let queued = take(connection)
        guard router.release(&reply, of: handle(connection)) == .send else {
            return queued + take(connection)
        }
        defer { reply.removeAll() }
        return queued + String(decoding: reply.bytes.unsafeBytes, as: UTF8.self)
    }

    /// Makes member 1 acknowledge the invalidations that it is sent.
    func acknowledgeInvalidations() throws {
        turn()
        for case .invalidation(let copy) in try messages(1) { answer(1, .acknowledged(copy)) }
    }
}
