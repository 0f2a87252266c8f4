import Testing

@testable import Primitives

private enum Colour: UInt8 {
    case red = 1
    case blue
}

private struct Part: ProtobufMessage, Equatable {
    static var blank: Part { Part() }
    var name = ""

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.string(1, &name, limit: 4)
        try fields.require(1)
    }
}

/// A message with a field of each kind.
private struct Sample: ProtobufMessage, Equatable {
    static var blank: Sample { Sample() }
    var number: UInt64 = 0
    var present: UInt64?
    var small: UInt16 = 0
    var count = 0
    var left: Int64?
    var signed: Int64 = 0
    var (bits, signedBits) = (UInt64(0), Int64(0))
    var isSet = false
    var colour = Colour.red
    var (node, other): (NodeID, NodeID?) = (NodeID(0), nil)
    var nodes: [NodeID] = []
    var (bytes, more): ([UInt8], [UInt8]?) = ([], nil)
    var list: [[UInt8]] = []
    var part = Part()
    var absent: Part?
    var parts: [Part] = []

    static func == (one: Sample, another: Sample) -> Bool {
        one.protobuf == another.protobuf
    }

    mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
        try fields.varint(1, &number)
        try fields.varint(2, &present)
        try fields.int(3, &small, limit: 9)
        try fields.count(4, &count)
        try fields.count(5, &left)
        try fields.zigZag(6, &signed)
        try fields.fixed64(7, &bits)
        try fields.fixed64(8, &signedBits)
        try fields.bool(9, &isSet)
        try fields.code(10, &colour)
        try fields.id(11, &node)
        try fields.id(12, &other)
        try fields.ids(13, &nodes, limit: 2)
        try fields.bytes(14, &bytes, limit: 3)
        try fields.bytes(15, &more, limit: 3)
        try fields.bytes(16, &list, limit: 2, length: 3)
        try fields.part(17, &part)
        try fields.part(18, &absent)
        try fields.parts(19, &parts, limit: 2)
    }
}

@Suite struct ProtobufFieldsTests {
    private static func whole() -> Sample {
        var sample = Sample()
        (sample.number, sample.present, sample.small) = (.max, 0, 9)
        (sample.count, sample.left, sample.signed) = (.max, .max, .min)
        (sample.bits, sample.signedBits, sample.isSet) = (1, -1, true)
        (sample.colour, sample.node, sample.other) = (.blue, NodeID(1), NodeID(0))
        (sample.nodes, sample.bytes, sample.more) = ([NodeID(2), NodeID(0)], [1, 2, 3], [])
        (sample.list, sample.part) = ([[], [1]], Part(name: "a"))
        (sample.absent, sample.parts) = (Part(name: "b"), [Part(name: "c"), Part(name: "d")])
        return sample
    }

    @Test func oneListWritesAndReads() throws {
        let sample = Self.whole()
        let read = try Sample(protobuf: sample.protobuf)
        #expect(read == sample)
        #expect(read.number == .max && read.present == 0 && read.small == 9)
        #expect(read.count == .max && read.left == .max && read.signed == .min)
        #expect(read.signedBits == -1 && read.isSet && read.colour == .blue)
        #expect(read.other == NodeID(0) && read.nodes == sample.nodes && read.more == [])
        #expect(read.list == sample.list && read.parts == sample.parts)
        #expect(read.absent == Part(name: "b"))
    }

    /// The last of several values counts, in any order, and what is unknown is skipped.
    @Test func fieldsComeInAnyOrder() throws {
        var writer = ProtobufWriter()
        writer.part(Part(name: "x"), field: 17)
        writer.varint(2, field: 10)
        writer.string("unknown", field: 40)
        writer.varint(5, field: 1)
        writer.varint(6, field: 1)
        let read = try Sample(protobuf: writer.bytes)
        #expect(read.number == 6 && read.colour == .blue && read.part.name == "x")
    }

    @Test func limitsAndRequirementsAreNamed() {
        func refusal(_ write: (inout ProtobufWriter) -> Void) -> ProtobufError? {
            var writer = ProtobufWriter()
            write(&writer)
            do throws(ProtobufError) { _ = try Sample(protobuf: writer.bytes) } catch {
                return error
            }
            return nil
        }
        #expect(refusal { $0.varint(10, field: 3) } == .outOfRange(field: 3, value: 10, offset: 2))
        #expect(refusal { $0.varint(3, field: 10) } == .outOfRange(field: 10, value: 3, offset: 2))
        #expect(refusal { $0.message(field: 17) { _ in } } == .missingField(field: 1, offset: 3))
        let tooMany = ProtobufError.beyondLimit(field: 16, count: 3, limit: 2, offset: 8)
        #expect(refusal { for _ in 0..<3 { $0.presentBytes([], field: 16) } } == tooMany)
        #expect(refusal { $0.bytes([1, 2, 3, 4], field: 14) } != nil)
        #expect(refusal { $0.packedFixed64([1, 2, 3], field: 13) } != nil)
        // Nothing is required of the sample itself.
        #expect(refusal { _ in } == nil)
    }
}
