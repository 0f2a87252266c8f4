// One client's byte stream, served by a chain of processes that pass it on with `HandoverRecord`.
//
// The processes are a model of an event loop: they read, execute and send in pieces of any size,
// and restart at any point. The record, and the rules that fill and claim it, are the real ones.
import Handover
import Primitives

/// Runs the simulation of restarts in place for one seed.
enum HandoverSimulation {
    /// The connections of one run, each with this many commands.
    private static let (connections, commands) = (20, 30)

    /// Runs the seed to completion or to the first violation.
    static func run(_ options: SimulationOptions) -> SimulationReport {
        var random = SeededGenerator(seed: options.seed)
        var (ticks, violation) = (UInt64(0), Violation?.none)
        for _ in 0..<connections where violation == nil {
            var stream = HandedStream(commands: commands, seed: random.next())
            do throws(Finding) {
                while try stream.step() { ticks += 1 }
            } catch {
                violation = Violation(
                    property: error.property, detail: error.detail, tick: ticks, milliseconds: 0)
            }
        }
        return SimulationReport(
            seed: options.seed, digest: random.next() ^ ticks, ticks: ticks, coverage: Coverage(),
            violation: violation, journal: [])
    }
}

/// A client, its socket, and the process that serves it.
private struct HandedStream {
    /// The first byte of a command; its second is its number, and its third the value's length.
    private enum Verb: UInt8, CaseIterable {
        case increment, upload, oversize, lock, largeRead
    }

    /// The state that a process holds for the connection.
    private struct Process {
        var input: [UInt8] = []
        var unfinished = HandedConnection.Unfinished.nothing
        var bytesToSwallow = 0
        /// The unsent replies, the offsets in them of large values, and the bytes already sent.
        var (output, splices, sent) = ([UInt8](), [Int](), 0)
    }

    /// The record's file, which a service manager keeps after the heir has read it.
    private struct File: HandoverStorage {
        var bytes: [UInt8] = []

        func read() -> [UInt8]? { bytes }

        mutating func erase() -> Bool {
            bytes = []
            return true
        }
    }

    private static let headBytes = 3
    private static let terminator: [UInt8] = [13, 10]
    private static let largeValue: [UInt8] = Array(100..<120)
    /// The steps after which a connection counts as stuck, ten times what it needs.
    private static let stepLimit = 20_000

    private var random: SeededGenerator
    private var commands: [[UInt8]] = []
    /// The bytes that no process has read yet.
    private var socket: ArraySlice<UInt8>
    /// The bytes of replies that the client has yet to receive.
    private var awaited: ArraySlice<UInt8>
    private var (executed, steps) = (0, 0)
    private var process = Process()
    private var file = File()
    /// The file of the unread replies.
    private var replies: [UInt8] = []

    init(commands count: Int, seed: UInt64) {
        random = SeededGenerator(seed: seed)
        for number in 0..<count {
            let verb = Verb.allCases[Int(random.next() % UInt64(Verb.allCases.count))]
            let length = verb == .upload || verb == .oversize ? UInt8(random.next() % 30) : 0
            let value = (0..<length).map { $0 &* 7 &+ UInt8(number) }
            let block = verb == .upload ? value + Self.terminator : value
            commands.append([verb.rawValue, UInt8(number), length] + block)
        }
        socket = commands.flatMap { $0 }[...]
        awaited =
            commands.flatMap {
                [$0[1]] + ($0[0] == Verb.largeRead.rawValue ? Self.largeValue : [])
            }[...]
    }

    /// Takes one random step, and returns false once the connection is finished or closed.
    mutating func step() throws(Finding) -> Bool {
        guard !awaited.isEmpty else { return false }
        steps += 1
        guard steps < Self.stepLimit else {
            throw Finding("no input is lost", "command \(executed) is never executed")
        }
        switch random.next() % 400 {
        case 0..<120:
            let count = Int(random.next() % 12)
            process.input += socket.prefix(count)
            socket = socket.dropFirst(count)
        case 120..<260: try execute()
        case 260..<370: try send()
        case 370..<399: return restart()
        // After a crash, the next process finds the file that its predecessor was given.
        default: return inherit()
        }
        return true
    }

    // MARK: Serving

    private mutating func take(_ count: Int) -> [UInt8] {
        defer { process.input.removeFirst(min(count, process.input.count)) }
        return Array(process.input.prefix(count))
    }

    private mutating func execute() throws(Finding) {
        process.bytesToSwallow -= take(process.bytesToSwallow).count
        switch process.unfinished {
        case .withdrawn(let command): if random.next() % 4 == 0 { try finish(command) }
        case .upload(let head, var value, var end):
            value += take(Int(head[2]) - value.count)
            if value.count == head[2] { end += take(Self.terminator.count - end.count) }
            process.unfinished = .upload(head: head, value: value, terminator: end)
            if end.count == Self.terminator.count { try finish(head + value + end) }
        case .nothing:
            guard process.bytesToSwallow == 0, process.input.count >= Self.headBytes else { return }
            let head = take(Self.headBytes)
            switch Verb(rawValue: head[0]) {
            case .upload: process.unfinished = .upload(head: head, value: [], terminator: [])
            case .lock: process.unfinished = .withdrawn(command: head)
            case .oversize:
                process.bytesToSwallow = Int(head[2])
                try finish(head)
            case .increment, .largeRead, nil: try finish(head)
            }
        }
    }

    /// Executes a command, which must be the client's next one, and adds its reply.
    private mutating func finish(_ command: [UInt8]) throws(Finding) {
        func isSame(_ sent: [UInt8]) -> Bool {
            sent[0] == Verb.oversize.rawValue ? sent.starts(with: command) : sent == command
        }
        if let earlier = commands[..<executed].firstIndex(where: isSame) {
            throw Finding("no input is executed twice", "command \(earlier) is executed again")
        }
        guard executed < commands.count, isSame(commands[executed]) else {
            throw Finding("no input is lost", "\(command) runs in place of command \(executed)")
        }
        executed += 1
        process.unfinished = .nothing
        process.output.append(command[1])
        if command[0] == Verb.largeRead.rawValue { process.splices.append(process.output.count) }
    }

    private mutating func send() throws(Finding) {
        var whole = process.output
        for offset in process.splices.reversed() {
            whole.insert(contentsOf: Self.largeValue, at: offset)
        }
        let piece = whole.dropFirst(process.sent).prefix(Int(random.next() % 8))
        guard awaited.starts(with: piece) else {
            throw Finding("each reply arrives once", "the client receives \(Array(piece))")
        }
        awaited = awaited.dropFirst(piece.count)
        process.sent += piece.count
        if process.sent == whole.count {
            (process.output, process.splices, process.sent) = ([], [], 0)
        }
    }

    // MARK: Restarting

    private mutating func restart() -> Bool {
        var connection = HandedConnection(descriptor: 3)
        connection.bytesToSwallow = process.bytesToSwallow
        connection.keepInput(process.unfinished, buffered: process.input)
        let (output, splices, sent) = (process.output, process.splices, process.sent)
        replies = []
        Self.largeValue.withUnsafeBytes { value in
            output.withUnsafeBytes { bytes in
                let values = splices.map { (offset: $0, bytes: value) }
                for piece in HandedConnection.unsentPieces(bytes, values: values, sent: sent) {
                    connection.unread.append(
                        .init(
                            offset: replies.count + piece.sent,
                            count: piece.bytes.count - piece.sent))
                    replies += piece.bytes
                }
            }
        }
        var record = HandoverRecord()
        record.connections = [connection]
        file.bytes = record.encoded
        return inherit()
    }

    /// Starts a process from the file; returns false if it has to close the connection.
    private mutating func inherit() -> Bool {
        guard let connection = (try? HandoverRecord.claim(from: &file))?.connections.first else {
            return false
        }
        process = Process()
        process.input = connection.input
        process.output = connection.unread.flatMap { replies[$0.offset..<$0.offset + $0.count] }
        process.bytesToSwallow = connection.bytesToSwallow
        return true
    }
}
