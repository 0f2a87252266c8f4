// Fuzzes the record of a restart in place: any record that decodes must survive a round trip.

import Handover
import Primitives
import Storage

/// Called by libFuzzer; the input is read both as a whole file and as the message in one.
func fuzzHandover(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    let bytes = Array(UnsafeBufferPointer(start: start, count: count))
    let decoded = (try? HandoverRecord(encoded: bytes)) ?? (try? HandoverRecord(protobuf: bytes))
    guard var record = decoded else { return 0 }
    let again = try? HandoverRecord(encoded: record.encoded)
    precondition(again == record, "\(record) became \(String(describing: again))")
    for shard in record.shards {
        guard let snapshot = IndexSnapshot(words: shard.index, limitBytes: 1 << 30) else {
            continue
        }
        precondition(snapshot.usedBytes <= 1 << 30, "an index exceeds its memory")
        precondition(IndexSnapshot(words: snapshot.words, limitBytes: 1 << 30) == snapshot)
    }
    record.renumber { $0 % 2 == 0 ? $0 : nil }
    precondition(record.descriptors.allSatisfy { $0 % 2 == 0 }, "a lost descriptor is still used")
    return 0
}
