// Messages as bytes: round trips, every cut, unknown fields, limits.
import Primitives
import Testing

@testable import Coherence

@Suite struct WireTests {
    private static let order = CoherenceMessage.Invalidation(
        session: .max, id: 300, hash: KeyHash(value: .max))

    private static let item = CoherenceMessage.Item(
        version: Version(value: 1 << 62), flags: .max, clientCAS: .max, nanosecondsLeft: .max,
        value: [0, 255, 1], hasBinaryKey: true)

    private static let bare = CoherenceMessage.Item(
        version: Version(value: 0), flags: 0, clientCAS: 0, nanosecondsLeft: nil, value: [])

    private static let heat = CoherenceMessage.Heat(
        operations: 70_000, bytes: 1e15,
        keys: [
            .init(key: [1, 0, 255], reads: 400, hits: 399, bytes: 1e12, lockFreeHits: 350),
            .init(key: [], reads: 0, hits: 0, bytes: 0),
        ], arcs: [.init(arc: 0, reads: 0), .init(arc: 1 << 31, reads: 9)], tableEpoch: .max)

    /// The messages of near nodes, and the fields that only they set.
    private static let nearBodies: [CoherenceMessage.Body] = {
        var (renewal, copy) = (CoherenceMessage.Renewal(bootID: 1, session: 2, clock: at(3)), order)
        (renewal.isNear, renewal.dropsPrefixes, copy.reads) = (true, true, 15)
        let release = NearRelease(number: 1, session: 2, hashes: [0, .max])
        return [.renewal(renewal), .acknowledged(copy), .release(release), .retained(release)]
    }()

    static let bodies: [CoherenceMessage.Body] =
        [
            .renewal(.init(bootID: .max, session: 5, clock: Instant(nanoseconds: .max))),
            .renewal(.init(bootID: 1, session: 0, clock: Instant(nanoseconds: .min))),
            .renewal(.init(bootID: 0, session: 0, clock: Instant(nanoseconds: 0))),
            .lease(.init(grant: .init(session: .max, nanoseconds: 500_000_000), echo: at(-1))),
            .lease(.init(grant: .init(session: 0, nanoseconds: .min), echo: at(0))),
            .invalidation(order), .acknowledged(order),
            .invalidation(.init(session: 0, id: 0, hash: KeyHash(value: 0))),
            .fetch(.init(number: 9, session: 300, key: [1, 2])),
            .fetch(.init(number: 0, session: 0, key: [])),
            .copy(.init(number: 9, session: 300, key: [1, 2], item: item)),
            .copy(.init(number: 9, session: 300, key: [1, 2], item: bare)),
            .copy(.init(number: 9, session: 300, key: [1, 2])),
            .recall(session: 300), .recall(session: 0), .forgotten(session: .max),
            .prefixRecall(.init(session: 3, prefixes: [[97, 58], [0]])),
            .prefixesDropped(session: 0),
            .forgotten(session: 0),
            .hotKeys([]),
            .hotKeys([
                .init(hash: KeyHash(value: 3), holders: [NodeID(1), NodeID(.max), NodeID(0)]),
                .init(hash: KeyHash(value: 0), holders: []),
            ]),
            .heat(heat), .heat(.init(operations: 0, bytes: 0, keys: [])),
            .fillOfKeyAwaited([107]), .missGivenUp(KeyHash(value: 5), by: Caller(bits: 1 << 37)),
            .missUnseen(KeyHash(value: 6), by: Caller(bits: 9)),
            .filledPattern(.init(pattern: .max, family: 3, milliseconds: 50)),
            .flushSent(process: 7),
            .fillAwaited(KeyHash(value: 5)), .fillGivenUp(KeyHash(value: 5), request: 300),
            .fillOver(KeyHash(value: 5), wasHeld: true),
            .fillOver(KeyHash(value: 0), wasHeld: false),
        ] + nearBodies + AccountWireTests.bodies

    static let messages = bodies.map { CoherenceMessage(sender: NodeID(0x1_0000), body: $0) }

    @Test("every message comes back")
    func roundTrips() throws {
        for message in Self.messages {
            #expect(try CoherenceMessage(protobuf: message.protobuf) == message)
            let nobody = CoherenceMessage(sender: NodeID(0), body: message.body)
            #expect(try CoherenceMessage(protobuf: nobody.protobuf) == nobody)
        }
    }

    @Test("there is a message of every kind to test with")
    func coversAllKinds() {
        let kinds = Self.bodies.map { String("\($0)".prefix { $0 != "(" }) }
        #expect(Set(kinds).count == 25, "\(kinds)")
    }

    @Test("what is cut off is an error, at every byte of every kind")
    func survivesEveryCut() {
        for message in Self.messages {
            let bytes = message.protobuf
            for count in 0..<bytes.count {
                do {
                    let shorter = try CoherenceMessage(protobuf: Array(bytes.prefix(count)))
                    Issue.record("\(message) cut at \(count) is \(shorter)")
                } catch {
                    #expect(!error.description.isEmpty)
                }
            }
        }
    }

    @Test("a body that is cut off is an error or a message of the same kind")
    func survivesCutBodies() throws {
        for message in Self.messages {
            let (field, body) = try Self.body(message.protobuf)
            guard let body else { continue }
            for count in 0..<body.count {
                var writer = ProtobufWriter()
                writer.presentBytes(Array(body.prefix(count)), field: field)
                guard let read = try? CoherenceMessage(protobuf: writer.bytes) else { continue }
                #expect("\(read.body)".prefix(4) == "\(message.body)".prefix(4))
                #expect(try CoherenceMessage(protobuf: read.protobuf) == read)
            }
        }
    }

    /// The number of the field with the message's body; its bytes, where it is not a number.
    private static func body(_ bytes: [UInt8]) throws -> (field: Int, bytes: [UInt8]?) {
        var reader = ProtobufReader(bytes)
        while let field = try reader.nextField() {
            guard field.number != 1 else {
                try reader.skip(field)
                continue
            }
            guard field.wireType == .lengthDelimited else { return (field.number, nil) }
            return (field.number, try reader.bytes(field, limit: .max))
        }
        return (0, nil)
    }

    @Test("fields of a newer version are skipped, in messages and in what is nested in them")
    func skipsUnknownFields() throws {
        var unknown = ProtobufWriter()
        unknown.varint(5, field: 100)
        unknown.bytes([1, 2], field: 101)
        unknown.fixed64(6, field: 102)
        for message in Self.messages {
            let bytes = unknown.bytes + message.protobuf + unknown.bytes
            #expect(try CoherenceMessage(protobuf: bytes) == message)
            let (field, body) = try Self.body(message.protobuf)
            guard let body else { continue }
            var writer = ProtobufWriter()
            writer.fixed64(message.sender.value, field: 1)
            writer.presentBytes(body + unknown.bytes, field: field)
            #expect(try CoherenceMessage(protobuf: writer.bytes) == message)
        }
    }

    @Test("fields of a newer version are skipped in items, hot keys and keys of a report")
    func skipsUnknownFieldsDeepInside() throws {
        var writer = ProtobufWriter()
        for (body, inner) in [(7, 4), (10, 1), (11, 4)] {
            writer = ProtobufWriter()
            writer.message(field: body) { outer in
                outer.message(field: inner) { $0.varint(5, field: 100) }
            }
            let read = try CoherenceMessage(protobuf: writer.bytes).body
            switch read {
            case .copy(let copy): #expect(copy.item == Self.bare)
            case .hotKeys(let keys):
                #expect(keys == [.init(hash: KeyHash(value: 0), holders: [])])
            case .heat(let heat):
                #expect(heat.keys == [.init(key: [], reads: 0, hits: 0, bytes: 0)])
            default: Issue.record("\(read)")
            }
        }
    }

    @Test("a message without a body, or with one of an unknown kind, is none")
    func wantsABody() {
        var writer = ProtobufWriter()
        writer.fixed64(7, field: 1)
        #expect(throws: ProtobufError.self) { try CoherenceMessage(protobuf: writer.bytes) }
        writer.presentBytes([], field: 99)
        #expect(throws: ProtobufError.self) { try CoherenceMessage(protobuf: writer.bytes) }
        #expect(throws: ProtobufError.self) { try CoherenceMessage(protobuf: []) }
    }

    @Test("a body of the wrong wire type is an error", arguments: 1...14)
    func wantsTheWireType(field: Int) {
        var writer = ProtobufWriter()
        if field == 8 || field == 9 {
            writer.presentBytes([1], field: field)
        } else {
            writer.presentVarint(1, field: field)
        }
        #expect(throws: ProtobufError.self) { try CoherenceMessage(protobuf: writer.bytes) }
    }

    /// Returns true if a message is accepted whose body is the field `number`, written by `write`.
    private static func isTaken(
        _ number: Int, _ write: (inout ProtobufWriter) -> Void
    ) -> Bool {
        var writer = ProtobufWriter()
        writer.message(field: number, write)
        return (try? CoherenceMessage(protobuf: writer.bytes)) != nil
    }

    @Test("keys have 250 bytes at the most", arguments: [(250, true), (251, false)])
    func keysAreLimited(count: Int, isTaken: Bool) {
        let key = [UInt8](repeating: 1, count: count)
        #expect(Self.isTaken(6) { $0.bytes(key, field: 3) } == isTaken)
        #expect(Self.isTaken(7) { $0.bytes(key, field: 3) } == isTaken)
        #expect(
            Self.isTaken(11) { $0.message(field: 4) { $0.bytes(key, field: 1) } } == isTaken)
    }

    @Test("hot keys and their holders are limited", arguments: [(0, true), (1, false)])
    func hotKeysAreLimited(more: Int, isTaken: Bool) {
        #expect(
            Self.isTaken(10) { list in
                for _ in 0..<CoherenceMessage.hotKeyLimit + more {
                    list.message(field: 1) { _ in }
                }
            } == isTaken)
        #expect(
            Self.isTaken(10) { list in
                list.message(field: 1) {
                    $0.packedFixed64(
                        [UInt64](repeating: 1, count: CoherenceMessage.holderLimit + more),
                        field: 2)
                }
            } == isTaken)
    }

    @Test("keys of a report are limited", arguments: [(0, true), (1, false)])
    func heatKeysAreLimited(more: Int, isTaken: Bool) {
        #expect(
            Self.isTaken(11) { heat in
                for _ in 0..<CoherenceMessage.heatKeyLimit + more {
                    heat.message(field: 4) { $0.varint(1, field: 2) }
                }
            } == isTaken)
    }

    @Test("arcs of a report are limited", arguments: [(0, true), (1, false)])
    func heatArcsAreLimited(more: Int, isTaken: Bool) {
        #expect(
            Self.isTaken(11) { heat in
                for _ in 0..<CoherenceMessage.heatArcLimit + more {
                    heat.message(field: 5) { $0.varint(1, field: 2) }
                }
            } == isTaken)
    }

    @Test("counts travel as whole numbers; what is none travels as nothing")
    func roundsCounts() throws {
        let cases: [(Double, Double)] = [
            (1.9, 1), (-3, 0), (.nan, 0), (.infinity, 1e18), (2e18, 1e18), (-.infinity, 0),
        ]
        for (count, read) in cases {
            let heat = CoherenceMessage.Heat(
                operations: count, bytes: count,
                keys: [.init(key: [1], reads: count, hits: count, bytes: count)])
            let bytes = CoherenceMessage(sender: ann, body: .heat(heat)).protobuf
            let expected = CoherenceMessage.Heat(
                operations: read, bytes: read,
                keys: [.init(key: [1], reads: read, hits: read, bytes: read)])
            #expect(try CoherenceMessage(protobuf: bytes).body == .heat(expected), "\(count)")
        }
    }

    @Test("time that has passed travels as none left, and no end as no end")
    func writesTimeLeft() throws {
        for (left, read) in [(Int64?(-5), Int64?(0)), (0, 0), (nil, nil), (.max, .max)] {
            var item = Self.item
            item.nanosecondsLeft = left
            let copy = CoherenceMessage.Copy(number: 1, session: 1, key: [1], item: item)
            let bytes = CoherenceMessage(sender: ann, body: .copy(copy)).protobuf
            item.nanosecondsLeft = read
            let expected = CoherenceMessage.Copy(number: 1, session: 1, key: [1], item: item)
            #expect(try CoherenceMessage(protobuf: bytes).body == .copy(expected))
        }
    }

    @Test("random bytes are never a trap, neither when read nor when acted upon")
    func survivesRandomBytes() {
        var random = SeededGenerator(seed: 3)
        var lease = ReadLease()
        var sessions = ReadSessions.settled()
        var readCount = 0
        for message in Self.messages {
            for _ in 0..<200 {
                var bytes = message.protobuf
                for _ in 0..<Int.random(in: 1...3, using: &random) {
                    let position = Int.random(in: 0..<bytes.count, using: &random)
                    bytes[position] = UInt8.random(in: 0...255, using: &random)
                }
                guard let read = try? CoherenceMessage(protobuf: bytes) else { continue }
                readCount += 1
                switch read.body {
                case .lease(let answer): lease.apply(answer.grant, echo: answer.echo)
                case .recall(let session): lease.revoke(session)
                case .renewal(let renewal):
                    _ = sessions.renew(
                        read.sender, bootID: renewal.bootID, session: renewal.session,
                        at: at(1_000), serveUntil: always)
                case .forgotten(let session): sessions.confirmRecall(session, by: read.sender)
                default: _ = read.protobuf
                }
            }
        }
        #expect(readCount > 500)
    }
}
