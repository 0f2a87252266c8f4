// Rebuilds a log from its segments. It does no I/O, so simulated and real disks share the code.

public import Primitives

extension RaftInstance {
    /// One record of a log segment.
    public enum LogRecord: Equatable, Sendable {
        /// The header of a segment. `previousIndex` is the log's last index before this segment. If
        /// `resets` is true, all earlier segments are obsolete.
        case start(previousIndex: LogIndex, resets: Bool)
        /// Entries that were written together. They replace any existing entries at or after the
        /// first one's index.
        case batch([Entry])
    }

    /// Reads segments in order and collects the entries that were not overwritten.
    public struct LogReplay: Sendable {
        /// The consecutive entries read so far.
        public private(set) var entries: [Entry] = []
        /// The index of the log's last entry; for an empty log, the index before its start.
        public private(set) var lastIndex: LogIndex?
        /// The highest index that the log reached in the most recently read segment.
        public private(set) var highestIndexOfSegment: LogIndex = 0

        /// Creates an empty replay.
        public init() {}

        /// Reads the next segment.
        ///
        /// - Parameters:
        ///   - bytes: The segment's bytes.
        ///   - isLast: True if no segment follows: only the last one may end in a torn record.
        /// - Returns: The number of valid bytes. It is below the segment's length if the last
        ///   record is torn: the file must be truncated there. It is 0 if not even the segment's
        ///   beginning was written.
        /// - Throws: ``RaftError`` if a record that was safely on disk is damaged or missing.
        public mutating func read(
            _ bytes: [UInt8], isLast: Bool
        ) throws(RaftError) -> Int {
            var offset = 0
            while true {
                switch RecordFrame.read(bytes, at: offset) {
                case .end:
                    guard offset > 0 || isLast else { throw .damagedRecord(offset: 0) }
                    return offset
                case .torn:
                    guard isLast else { throw .damagedRecord(offset: offset) }
                    return offset
                case .damaged: throw .damagedRecord(offset: offset)
                case .record(let content):
                    let record = try decode(bytes, content, at: offset)
                    try take(record, at: offset)
                    offset = content.upperBound + RecordFrame.footBytes
                }
            }
        }

        private func decode(
            _ bytes: [UInt8], _ content: Range<Int>, at offset: Int
        ) throws(RaftError) -> LogRecord {
            do {
                return try LogRecord(protobuf: Array(bytes[content]))
            } catch {
                throw .unreadableRecord(offset: offset, error)
            }
        }

        private mutating func take(
            _ record: LogRecord, at offset: Int
        ) throws(RaftError) {
            switch record {
            case .start(let previousIndex, let resets):
                guard offset == 0 else { throw .damagedRecord(offset: offset) }
                if resets {
                    entries = []
                } else if let lastIndex, lastIndex != previousIndex {
                    throw .gapInLog(expected: lastIndex + 1, found: previousIndex + 1)
                }
                lastIndex = previousIndex
                highestIndexOfSegment = previousIndex
            case .batch(let batch):
                guard offset > 0 else { throw .damagedRecord(offset: offset) }
                for (position, entry) in batch.enumerated() {
                    try take(entry, isFirst: position == 0)
                }
            }
        }

        private mutating func take(_ entry: Entry, isFirst: Bool) throws(RaftError) {
            let expected = (lastIndex ?? 0) + 1
            guard entry.index > 0, isFirst ? entry.index <= expected : entry.index == expected
            else { throw .gapInLog(expected: expected, found: entry.index) }
            if let first = entries.first, entry.index >= first.index {
                entries.removeSubrange(Int(entry.index - first.index)...)
            } else {
                entries = []
            }
            entries.append(entry)
            lastIndex = entry.index
            highestIndexOfSegment = max(highestIndexOfSegment, entry.index)
        }
    }
}

extension RaftInstance.LogRecord {
    /// The record as it is written to disk, with its length and checksums.
    public var framed: [UInt8] {
        var writer = ProtobufWriter(capacity: 64)
        switch self {
        case .start(let previousIndex, let resets):
            writer.message(field: 1) { $0.varints(previousIndex, resets ? 1 : 0) }
        case .batch(let entries):
            writer.part(Batch(entries: entries), field: 2)
        }
        return RecordFrame.encode(writer.bytes)
    }

    /// Reads a record's content.
    ///
    /// - Throws: ``ProtobufError`` if the bytes are not a record.
    public init(protobuf bytes: [UInt8]) throws(ProtobufError) {
        var reader = ProtobufReader(bytes)
        var record: Self?
        while let field = try reader.nextField() {
            switch field.number {
            case 1:
                var content = try reader.message(field)
                let numbers = try content.varints(2)
                record = .start(previousIndex: numbers[0], resets: numbers[1] != 0)
            case 2:
                let batch: Batch = try reader.part(field)
                record = .batch(batch.entries)
            default: try reader.skip(field)
            }
        }
        guard let record else { throw .missingField(field: 1, offset: bytes.count) }
        self = record
    }

    /// Entries that were written together.
    private struct Batch: ProtobufMessage {
        static var blank: Batch { Batch(entries: []) }
        var entries: [RaftInstance.Entry]

        mutating func visit(_ fields: inout ProtobufFields) throws(ProtobufError) {
            try fields.parts(1, &entries, limit: WireLimits.entries)
        }
    }
}
