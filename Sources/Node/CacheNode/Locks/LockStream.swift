// Lock commands, which wait for the cluster's decision.
internal import ControlPlane
internal import MemcacheProtocol
internal import NodeControl
internal import NodeTransport
internal import Primitives

/// Waits for the control thread's answer to a lock command, blocking only this connection.
struct LockStream: ReplyStream {
    /// The default lock duration in seconds.
    private static let lockSeconds = 10

    let request: ControlRequest
    /// The client's opaque token, which the reply echoes.
    let opaque: String
    private var isAsked = false
    /// The line of a request that may wait for the lock.
    private(set) var repeatableCommand: [UInt8]?

    /// Parses a lock (`ml`) or unlock (`mu`) command whose arguments are in `bytes`.
    init(
        _ command: MemcacheProtocol.Command, _ bytes: UnsafeRawBufferPointer, of session: Int,
        loop: Int
    ) {
        var opaque: [UInt8] = []
        var flags = MetaFlagList(command)
        while let flag = flags.next(in: bytes.bytes) {
            if flag.letter == UInt8(ascii: "O") { opaque = Array(bytes[flag.argument]) }
        }
        let lock = LockRequest(
            name: Array(bytes[command.key]), session: UInt64(session),
            action: Self.action(command, opaque))
        request = ControlRequest(.lock(lock), loop: loop)
        self.opaque = String(decoding: opaque, as: UTF8.self)
        guard case .acquire(_, _, let wait) = lock.action, wait > 0 else { return }
        let rest = bytes[command.key.lowerBound...].prefix { $0 != UInt8(ascii: "\n") }
        repeatableCommand = Array("ml ".utf8) + rest + [UInt8(ascii: "\n")]
    }

    private static func action(
        _ command: MemcacheProtocol.Command, _ opaque: [UInt8]
    ) -> LockRequest.Action {
        let (token, seconds) = (command.meta.compareCAS, Int(command.exptime))
        if command.verb == .unlock { return .release(token: token) }
        if command.meta.has("C") { return .renew(token: token, seconds: seconds) }
        return .acquire(
            opaque: opaque, seconds: seconds == 0 ? lockSeconds : seconds,
            waitMilliseconds: Int(command.number))
    }

    /// True if the command acquires a lock, because a disconnect must then cancel it.
    ///
    /// A release or renewal takes effect even if the client disconnects.
    var watchesClient: Bool {
        if case .lock(let lock) = request.question, case .acquire = lock.action {
            true
        } else {
            false
        }
    }

    /// Posts the request on the first call and writes the reply once the answer arrives.
    ///
    /// The first call comes only after the client's earlier commands have finished. A lock is
    /// therefore never released before the writes that it protects.
    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        guard isAsked else {
            isAsked = true
            guard shared.cluster?.post(.request(request)) == true else {
                reply.append("SERVER_ERROR too many requests under way\r\n")
                return .ended
            }
            return .waiting
        }
        guard let answer = request.take() else { return .waiting }
        reply.append(text: answer.text(repeating: opaque))
        return .ended
    }

    func abandon(_ shared: NodeShared) {
        guard isAsked, watchesClient else { return }
        shared.cluster?.post(.abandoned(request))
    }
}
