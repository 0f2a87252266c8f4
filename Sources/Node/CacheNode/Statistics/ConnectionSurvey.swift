// `stats conns`: every loop is asked for its connections, a page at a time.
internal import Glibc
internal import NodeTransport
internal import Primitives
internal import Synchronization

/// A `stats conns` listing in progress.
///
/// Only a loop may access its connections, so each loop lists its own.
final class ConnectionSurvey: Sendable {
    /// The bytes that a loop lists per page, about 400 connections.
    static let pageBytes = 64 << 10

    private struct State {
        var text: [UInt8] = []
        /// True once the queried loop has delivered its page.
        var hasAnswered = false
        /// The number of the last connection listed; a loop lists from newest to oldest.
        var cursor = Int.max
        var isAtEnd = false
    }

    /// The number of the connection that sent `stats conns`.
    let asking: Int
    private let askingLoop: Int
    private let state = Mutex(State())

    init(asking: Int, loop: Int) {
        self.asking = asking
        askingLoop = loop
    }

    /// The connection number below which the next page of the listing starts.
    var cursor: Int { state.withLock { $0.cursor } }

    /// Stores a page from the queried loop and wakes the requesting loop.
    func answer(_ text: [UInt8], cursor: Int, isAtEnd: Bool, waking inboxes: [LoopInbox]) {
        state.withLock {
            $0 = State(text: text, hasAnswered: true, cursor: cursor, isAtEnd: isAtEnd)
        }
        inboxes[askingLoop].ring()
    }

    /// Returns the page and whether it is the loop's last, or nil if it has not arrived.
    func takePage() -> (text: [UInt8], isAtEnd: Bool)? {
        state.withLock { state in
            guard state.hasAnswered else { return nil }
            let page = (state.text, state.isAtEnd)
            state = State(cursor: state.isAtEnd ? .max : state.cursor)
            return page
        }
    }
}

/// Streams the listeners, followed by each loop's connections.
struct ConnectionStream: ReplyStream {
    private let survey: ConnectionSurvey
    private var loop = -1

    init(_ survey: ConnectionSurvey) {
        self.survey = survey
    }

    mutating func produce(
        _ shared: NodeShared, at now: ClockReading, into reply: inout ByteWriter
    ) -> StreamStep {
        if loop < 0 {
            for listener in shared.listeners {
                ConnectionLines.append(
                    listener, to: &reply, uptime: shared.uptimeSeconds(at: now.instant))
            }
            return ask(0, shared)
        }
        guard let page = survey.takePage() else { return .waiting }
        reply.append(page.text.span.bytes)
        if !page.isAtEnd { return ask(loop, shared) }
        if loop + 1 < shared.inboxes.count { return ask(loop + 1, shared) }
        reply.append("END\r\n")
        return .ended
    }

    private mutating func ask(_ loop: Int, _ shared: NodeShared) -> StreamStep {
        self.loop = loop
        shared.inboxes[loop].post(.describe(survey))
        return .waiting
    }
}

/// Formats the `stats conns` lines for one descriptor.
enum ConnectionLines {
    static func append(_ listener: Listener, to output: inout ByteWriter, uptime: Int64) {
        let address =
            listener.isUnix
            ? "unix:\(listener.name)" : PeerAddress(nearEndOf: listener.descriptor).connectionText
        begin(listener.descriptor, "addr", &output)
        output.append(text: address)
        end(listener.descriptor, "conn_listening", uptime, &output)
    }

    static func append(
        _ connection: ConnectionPointer, _ listener: Listener, asking: Int, second: UInt32,
        to output: inout ByteWriter
    ) {
        let descriptor = connection.pointee.descriptor
        begin(descriptor, "addr", &output)
        output.append(text: connection.pointee.peer.connectionText)
        output.append("\r\n")
        begin(descriptor, "listen_addr", &output)
        output.append(
            text: listener.isUnix
                ? "unix:\(listener.name)" : PeerAddress(nearEndOf: descriptor).connectionText)
        let idle = Int64(second &- connection.state.lastActiveSecond)
        let isAsking = connection.pointee.number == asking
        end(descriptor, isAsking ? "conn_parse_cmd" : state(of: connection), idle, &output)
    }

    /// Returns memcached's name for a connection's state.
    private static func state(of connection: ConnectionPointer) -> StaticString {
        if connection.state.isBlocked { return "conn_mwrite" }
        switch connection.state.phase {
        case .commands: return connection.state.partial.neededBytes > 0 ? "conn_nread" : "conn_read"
        case .login: return "conn_read"
        case .swallowing: return "conn_swallow"
        case .uploading: return "conn_nread"
        case .streaming: return "conn_watch"
        case .closing, .closed: return "conn_closing"
        }
    }

    private static func begin(_ descriptor: Int32, _ name: StaticString, _ output: inout ByteWriter)
    {
        output.append("STAT ")
        output.append(decimal: UInt64(max(0, descriptor)))
        output.append(":")
        output.append(name)
        output.append(" ")
    }

    private static func end(
        _ descriptor: Int32, _ state: StaticString, _ seconds: Int64, _ output: inout ByteWriter
    ) {
        output.append("\r\n")
        begin(descriptor, "state", &output)
        output.append(state)
        output.append("\r\n")
        begin(descriptor, "secs_since_last_cmd", &output)
        output.append(decimal: UInt64(max(0, seconds)))
        output.append("\r\n")
    }
}

extension LoopClients {
    /// Lists the next page of this loop's connections.
    func describe(for survey: ConnectionSurvey) {
        var page = ByteWriter(capacity: 4096)
        let second = UInt32(truncatingIfNeeded: shared.clock.now.nanoseconds / 1_000_000_000)
        var cursor = survey.cursor
        var isAtEnd = true
        for connection in all {
            guard page.count < ConnectionSurvey.pageBytes else {
                isAtEnd = false
                break
            }
            guard connection.pointee.number < cursor else { continue }
            cursor = connection.pointee.number
            ConnectionLines.append(
                connection, shared.listeners[connection.pointee.listener], asking: survey.asking,
                second: second, to: &page)
        }
        survey.answer(
            Array(page.unsafeBytes), cursor: cursor, isAtEnd: isAtEnd, waking: shared.inboxes)
    }
}
