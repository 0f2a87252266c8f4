import Coherence
import DataPlane
import Placement
import Primitives
import Testing

@testable import MemcacheProtocol
@testable import Routing

/// A router under test, with the test acting as its clients and the other members.
final class Bench {
    /// A request as its member sees it.
    struct Request: Equatable {
        var identifier: UInt64
        var text: String
        var isUnordered = false
    }

    let host = ShardBench()
    var router: ClusterRouter
    /// The replies that are being composed.
    var reply = ReplyBuffer(capacity: 64)
    private(set) var table: RoutingTable
    /// The bytes for the members by their links, and how many of them the test has read.
    private(set) var outputs: [(buffer: SendBuffer, read: Int)] = []
    private(set) var paused: Set<ConnectionNumber> = []
    private(set) var closed: Set<ConnectionNumber> = []
    private var replies: [ConnectionNumber: [UInt8]] = [:]
    private(set) var finished: [FinishedRequest.Result] = []
    private(set) var hungUp: [Int] = []
    private(set) var gone: [Int] = []
    /// The effects with which a guest looks for a way to an owner.
    var detours: [RouterEffect] = []
    private var clients: UInt = 0

    var now: Instant { host.now }
    var clocks: ClockReading { ClockReading(instant: now, unixSeconds: 1_800_000_000) }

    /// Creates a cluster in which the router belongs to `m0`; the links to the others are open.
    init(
        members: Int = 3, isOpen: Bool = true, loop: Int = 0, balance: ReadBalance = .twoChoices,
        regions: Int = 0
    ) throws {
        (host.loop, host.loops) = (loop, loop + 1)
        host.regions = (0..<regions).map { BenchRegion(number: $0) }
        router = ClusterRouter(host, id: Self.member(0).id, bootID: 1, balance: balance)
        let topology = try Topology(
            founding: (0..<members).map(Self.member), ring: RingSettings())
        table = try RoutingTable(topology, for: Self.member(0).id)
        install()
        guard isOpen else { return }
        for member in 1..<members { open(member) }
    }

    static func member(_ number: Int) -> Member {
        let address = NodeAddress(host: "m\(number)", port: 1)
        var member = Member(name: "m\(number)", client: address, peer: address)
        member.protocolVersion = PeerVersions.latest
        return member
    }

    /// Changes the table: the members with these numbers are left.
    func install(members: [Int]) throws {
        try install(table.topology.changing(members: members.map(Self.member)))
    }

    func install(_ topology: Topology) throws {
        table = try RoutingTable(topology, for: Self.member(0).id)
        install()
    }

    private func install() {
        router.install(ServeGate(table), OwnHandOffs(table, bootID: 1), ClusterFlushes())
        router.readLease(at: clocks)
        settle()
    }

    /// A key that a member owns.
    func key(of member: Int) throws -> String {
        let key = (0..<10_000).map { "key-\($0)" }.first { owner(of: $0) == member }
        return try #require(key)
    }

    /// The member that owns a key.
    func owner(of key: String) -> Int? {
        let bytes = Array(key.utf8)
        let route = table.route(bytes.span.bytes, KeyHash(of: bytes.span.bytes))
        return Int(table.topology.members[Int(route.owner)].name.dropFirst())
    }

    /// The place of a member in the table; -1 if it has none.
    func place(_ member: Int) -> Int {
        table.topology.memberIndex(of: Self.member(member).id) ?? -1
    }

    /// The number of the link to a member; -1 if there is none.
    func link(_ member: Int) -> Int { router.forwarder.links.number(at: place(member)) ?? -1 }

    /// Calls `body` with the router's forwarder and responder; it must not use ``router``.
    func useForwarder<Result>(_ body: (inout Forwarder, inout Responder) -> Result) -> Result {
        func call(_ router: inout ClusterRouter) -> Result {
            body(&router.forwarder, &router.responder)
        }
        return call(&router)
    }

    // MARK: Time and links

    func pass(milliseconds: Int64) {
        host.now = now.advanced(by: .milliseconds(milliseconds))
        turn()
    }

    /// Returns the time for which an event loop would sleep.
    func waitMilliseconds(longest: Int64) -> Int64 {
        now.milliseconds(until: router.nextDeadline, longest: longest)
    }

    /// Runs the router's once-per-turn work.
    func turn(isReceiving: Bool = false, hasRoom: Bool = true) {
        router.beginTurn(at: clocks)
        router.finishTurn(hasRoom: hasRoom)
        carryOut()
        for link in router.activeLinks {
            router.checkLink(link, isReceiving: isReceiving)
            router.resumeBlocked(on: link)
        }
        router.deactivateIdleLinks()
        settle()
    }

    /// Empties the links' buffers as an event loop does, and ends the turn.
    func sendOutput() {
        for link in outputs.indices {
            outputs[link].buffer.removeAll()
            outputs[link].read = 0
        }
        turn()
    }

    func open(_ member: Int) {
        open(link: link(member))
    }

    /// Opens the links again that the router has given up.
    func reopen() {
        for link in hungUp where link < table.topology.members.count - 1 { open(link: link) }
        hungUp = []
    }

    func open(link: Int) {
        useForwarder { $0.opened(link, clock: now, heardAt: now, &$1) }
        settle()
    }

    func close(_ member: Int) {
        router.linkClosed(link(member))
        settle()
    }

    // MARK: Clients

    func connect(isPeer: Bool = false, takesPartialReplies: Bool = false) -> ConnectionNumber {
        clients += 1
        guard takesPartialReplies else {
            return router.responder.replies.connect(clients, isPeer: isPeer)
        }
        var connection = RoutedConnection(clients, takesPartialReplies: true)
        return router.queue(of: &connection)
    }

    /// Sends a client's command to a member.
    func forward(
        _ text: String, of connection: ConnectionNumber, to member: Int, isToHolder: Bool = false
    ) {
        var sent = peerCommand(text)
        sent.isToHolder = isToHolder
        let place = place(member)
        Array(text.utf8).withUnsafeBytes { bytes in
            useForwarder { $0.submit(sent, bytes, to: place, of: connection, &$1) }
        }
        settle()
    }

    /// Adds a read to the previous read's request.
    func join(_ key: String, of connection: ConnectionNumber, to member: Int) -> Bool {
        let place = place(member)
        defer { settle() }
        return Array("get \(key)\r\n".utf8).withUnsafeBytes { bytes in
            useForwarder {
                $0.join(bytes, hash(key), to: place, isToHolder: false, of: connection, &$1)
            }
        }
    }

    /// Executes a command on this node; its reply is composed, and not sent yet.
    @discardableResult
    func execute(_ text: String, of connection: ConnectionNumber) -> CommandResult {
        let queued = QueuedCommand(
            ticket: 0, bytes: Array(text.utf8), key: key(in: text), deadline: now)
        let result = host.run(
            queued, in: &host.shard, at: Moment(clocks, notBefore: .lowest), reply: &reply)
        var handle = handle(connection)
        let hash = KeyHash(of: queued.key.span.bytes)
        _ = router.conclude(
            .miss, of: queued.key.span.bytes, hash, for: &handle, in: &host.shard, reply: &reply)
        return result.result
    }

    /// Executes a command on this node; returns its reply.
    func run(_ text: String, of connection: ConnectionNumber) -> String {
        execute(text, of: connection)
        defer { reply.removeAll() }
        return String(decoding: reply.bytes.unsafeBytes, as: UTF8.self)
    }

    func command(_ text: String) -> Command {
        let bytes = Array(text.utf8)
        var command = Command(verb: .version, lineCount: 0)
        #expect(RequestParser().parse(bytes.span.bytes, from: 0, into: &command) == .complete)
        return command
    }

    func key(in text: String) -> [UInt8] { RequestParser().key(of: Array(text.utf8)) ?? [] }

    func hash(_ key: String) -> KeyHash { KeyHash(of: Array(key.utf8).span.bytes) }

    func peerCommand(_ text: String) -> PeerCommand {
        let (command, hash) = (command(text), KeyHash(of: key(in: text).span.bytes))
        return Array(text.utf8).withUnsafeBytes { PeerCommand(command, hash, in: $0.bytes) }
    }

    /// The replies that a client has got since the test asked last.
    func take(_ connection: ConnectionNumber) -> String {
        String(decoding: takeBytes(connection), as: UTF8.self)
    }

    func takeBytes(_ connection: ConnectionNumber) -> [UInt8] {
        settle()
        return replies.removeValue(forKey: connection) ?? []
    }

    // MARK: Members

    /// The requests that a member has got since the test asked last.
    func requests(_ member: Int) -> [Request] {
        frames(member).filter { $0.header.kind != .coherence }.map { header, payload in
            Request(
                identifier: payload.isEmpty
                    ? header.identifier : ReplyAllowance.number(in: header.identifier),
                text: String(decoding: payload, as: UTF8.self),
                isUnordered: header.kind == .unorderedRead)
        }
    }

    /// The messages about copies and fills that a member has got since the test asked last.
    func messages(_ member: Int) throws -> [CoherenceMessage.Body] {
        try Self.messages(in: frames(member))
    }

    func frames(_ member: Int) -> [(header: PeerFrame, payload: [UInt8])] {
        let (buffer, read) = outputs[link(member)]
        outputs[link(member)].read = buffer.bytes.count
        return Self.frames(in: Array(buffer.bytes.unsafeBytes[read...]))
    }

    static func frames(in bytes: [UInt8]) -> [(header: PeerFrame, payload: [UInt8])] {
        var (rest, frames) = (bytes[...], [(header: PeerFrame, payload: [UInt8])]())
        while !rest.isEmpty,
            let header = rest.withUnsafeBytes({ $0.baseAddress.flatMap { PeerFrame(at: $0) } })
        {
            rest = rest.dropFirst(PeerFrame.headerBytes)
            frames.append((header, Array(rest.prefix(header.payloadCount))))
            rest = rest.dropFirst(header.payloadCount)
        }
        return frames
    }

    static func messages(
        in frames: [(header: PeerFrame, payload: [UInt8])]
    ) throws -> [CoherenceMessage.Body] {
        try frames.filter { $0.header.kind == .coherence }.map {
            try CoherenceMessage(protobuf: $0.payload).body
        }
    }

    /// The frames that a node which has opened a connection has got since the test asked last.
    func frames(over connection: ConnectionNumber) -> [(header: PeerFrame, payload: [UInt8])] {
        settle()
        return Self.frames(in: replies.removeValue(forKey: connection) ?? [])
    }

    /// Delivers a member's message over a connection that it opened, and returns the answer.
    func hear(
        _ body: CoherenceMessage.Body, from member: Int, over connection: ConnectionNumber,
        epoch: UInt64 = 1
    ) throws -> CoherenceMessage.Body? {
        let id = Self.member(member).id
        var output = ByteWriter(capacity: 64)
        try CoherenceMessage(sender: id, body: body).protobuf.withUnsafeBytes {
            try router.handleMessage(
                PeerFrame(.coherence, epoch: epoch), $0, of: id, over: connection, answer: &output)
        }
        return try Self.messages(in: Self.frames(in: Array(output.unsafeBytes))).first
    }

    /// Has a member answer a message, and the router take a turn.
    func answer(_ member: Int, _ body: CoherenceMessage.Body) {
        let message = CoherenceMessage(sender: Self.member(member).id, body: body)
        receive(link(member), .coherence, 0, message.protobuf)
        turn()
    }

    func answer(_ member: Int, _ identifier: UInt64, _ text: String) {
        receive(link(member), .reply, identifier, Array(text.utf8))
    }

    func refuse(
        _ member: Int, _ request: Request, _ reason: ServeGate.Refusal = .moved,
        epoch: UInt64 = 1
    ) {
        let payload = [reason.rawValue] + Array(request.text.utf8)
        receive(link(member), .notExecuted, request.identifier, payload, epoch: epoch)
    }

    /// Gives the router any frame that comes over a link.
    @discardableResult
    func receive(
        _ link: Int, _ kind: PeerFrame.Kind, _ identifier: UInt64, _ payload: [UInt8],
        epoch: UInt64 = 1
    ) -> PeerFrameError? {
        var bytes = ByteWriter(capacity: 64)
        PeerFrame(kind, identifier: identifier, epoch: epoch, deadline: now)
            .encode(with: payload, into: &bytes)
        defer { settle() }
        do { _ = try router.receive(bytes.unsafeBytes, over: link, at: now) } catch { return error }
        return nil
    }

    // MARK: Effects

    /// Takes the effects without carrying them out.
    func takeEffects() -> [RouterEffect] { Array(AnyIterator { self.router.nextEffect() }) }

    /// Carries out the effects, as a loop does, and checks the router's state.
    func settle() {
        carryOut()
        #expect(throws: Never.self) { try router.checkInvariants() }
    }

    private func carryOut() {
        repeat {
            while let effect = router.nextEffect() { carryOut(effect) }
        } while router.flush()
    }

    private func carryOut(_ effect: RouterEffect) {
        switch effect {
        case .pause(let connection): paused.insert(connection)
        case .resume(let connection): paused.remove(connection)
        case .reply(let connection): send(connection)
        case .finished(let request): finished.append(request.result)
        case .connect(let link):
            while outputs.count <= link { outputs.append((SendBuffer(), 0)) }
            if let end = router.forwarder.links.end(of: link) { outputs[link] = (end.output, 0) }
        case .hangUp(let link):
            hungUp.append(link)
            router.linkClosed(link)
        case .disconnect(let link): gone.append(link)
        case .retry, .tunnel, .tryDirect: detours.append(effect)
        case .suspect: break
        }
    }

    private func send(_ connection: ConnectionNumber) {
        var output = ByteWriter(capacity: 64)
        var progress = router.progress(of: connection)
        while progress.hasReplies {
            progress = router.takeReplies(of: connection, into: &output)
        }
        replies[connection, default: []] += output.unsafeBytes
        if progress.mustClose { closed.insert(connection) }
    }
}
