// Reports the result of a restart to the clients that wait for it, such as `kiln restart`.
//
// The new settings may close such a client's connection, and give the node an address, a login or
// a certificate that the client does not know. The heir therefore keeps the socket for one more
// request, which can only be `kiln restart status`.
internal import CLinux
internal import Glibc
internal import Handover
internal import NodeControl
internal import NodeTransport
internal import Primitives
internal import Synchronization
internal import TLS

/// The client connections that have asked for a restart or for its status.
final class RestartObservers: Sendable {
    /// The number of observers that are remembered; each poll makes a client the newest one.
    static let limit = 8
    /// The time that an observer has for its last request.
    private static let timeout: Duration = .seconds(5)
    /// The most input that is read: a few TLS records of the ended session, and the request.
    private static let inputLimitBytes = 1_024
    private static let request = Array("kiln restart status\r\n".utf8)

    /// The socket of an observer that this process does not serve.
    private struct Dismissed {
        let descriptor: Int32
        /// The key that encrypts the answer; nil for a plaintext connection.
        let key: TLSClosingKey?
        var input: [UInt8]
        let deadline: Instant
    }

    /// The connections' numbers, oldest first.
    private let numbers = Mutex<[Int]>([])
    private let dismissed = Mutex<[Dismissed]>([])

    func add(_ number: Int) {
        numbers.withLock { $0 = $0.filter { $0 != number }.suffix(Self.limit - 1) + [number] }
    }

    func contains(_ number: Int) -> Bool { numbers.withLock { $0.contains(number) } }

    /// Closes an inherited connection, but only after its last request if it is an observer's.
    func dismiss(_ connection: HandedConnection, at now: Instant) {
        guard connection.awaitsResult else { return _ = close(connection.descriptor) }
        let observer = Dismissed(
            descriptor: connection.descriptor, key: TLSClosingKey(bytes: connection.closingKey),
            input: connection.input, deadline: now.advanced(by: Self.timeout))
        dismissed.withLock { $0.append(observer) }
    }

    /// Answers the dismissed observers that have asked; the main thread calls this regularly.
    func answer(_ status: () -> JSONText, at now: Instant) {
        dismissed.withLock { observers in
            observers = observers.compactMap { observer in
                var observer = observer
                let mayAsk = Self.receive(&observer)
                if observer.input.suffix(Self.request.count).elementsEqual(Self.request) {
                    Self.send(status(), to: observer)
                } else if mayAsk && now < observer.deadline {
                    return observer
                }
                close(observer.descriptor)
                return nil
            }
        }
    }

    /// Reads what has arrived, and returns false if the request can no longer follow.
    private static func receive(_ observer: inout Dismissed) -> Bool {
        var bytes = [UInt8](repeating: 0, count: inputLimitBytes)
        let count = recv(observer.descriptor, &bytes, bytes.count, Int32(MSG_DONTWAIT))
        guard count > 0 || count < 0 && errno == EAGAIN else { return false }
        observer.input += bytes.prefix(max(0, count))
        guard observer.key == nil else { return observer.input.count < inputLimitBytes }
        return request.starts(with: observer.input)
    }

    private static func send(_ status: JSONText, to observer: Dismissed) {
        let reply =
            if let key = observer.key {
                key.seal(Array(status.description.utf8)) ?? []
            } else {
                Array(ControlAnswer.json(status.description).text.utf8)
            }
        // The socket's buffer is empty, and a client that gets no result says so.
        _ = Glibc.send(observer.descriptor, reply, reply.count, Int32(MSG_NOSIGNAL))
    }
}

extension HandedConnection {
    /// Keeps the socket of a TLS observer whose session is about to end; nil if that fails.
    init?(observer connection: ConnectionPointer) {
        guard let key = connection.pointee.tls?.closingKey, connection.state.output == nil,
            case let copy = fcntl(connection.pointee.descriptor, F_DUPFD_CLOEXEC, 0), copy >= 0
        else { return nil }
        self.init(descriptor: copy)
        (phase, awaitsResult, closingKey) = (.closing, true, key.bytes)
    }
}
