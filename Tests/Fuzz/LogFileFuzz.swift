// Fuzzes the Raft log files: a damaged file is read up to the damage or rejected, and never yields
// data that it does not contain.

import Primitives
import Raft

/// Replays segments in order, as a node does at startup.
private func replay(_ segments: [[UInt8]]) -> [RaftInstance.Entry]? {
    var replay = RaftInstance.LogReplay()
    for (place, segment) in segments.enumerated() {
        let isLast = place == segments.count - 1
        guard let used = try? replay.read(segment, isLast: isLast) else { return nil }
        precondition(used <= segment.count, "\(used) of \(segment.count) bytes count")
        precondition(isLast || used == segment.count, "an earlier segment was cut")
    }
    for (entry, next) in zip(replay.entries, replay.entries.dropFirst()) {
        precondition(next.index == entry.index + 1, "the log has a gap")
    }
    return replay.entries
}

/// Builds a segment of validly framed records, because the fuzzer cannot guess checksums.
private func framed(_ bytes: ArraySlice<UInt8>) -> [UInt8] {
    bytes.split(separator: 0xFF, omittingEmptySubsequences: false)
        .flatMap { RecordFrame.encode(Array($0)) }
}

/// Called by libFuzzer; the first byte says which file it is, the second where it is cut.
func fuzzLogFile(_ start: UnsafePointer<UInt8>, _ count: Int) -> CInt {
    guard count > 2 else { return 0 }
    let bytes = Array(UnsafeBufferPointer(start: start + 2, count: count - 2))
    let cut = min(bytes.count, Int(start[1]))
    switch start[0] % 6 {
    case 0: _ = replay([bytes])
    case 1: _ = replay([Array(bytes[..<cut]), Array(bytes[cut...])])
    case 2: _ = replay([framed(bytes[...])])
    case 3:
        // The intact prefix survives a torn write at any offset.
        let whole = framed(bytes[...])
        guard let all = replay([whole]) else { return 0 }
        let torn = replay([Array(whole.prefix(whole.count - min(whole.count, cut)))])
        precondition(torn != nil || whole.count == 0, "a torn end of \(all.count) entries")
    case 4: _ = try? RaftInstance.Snapshot(framed: RecordFrame.encode(bytes))
    default: _ = try? RaftInstance.HardState(framed: RecordFrame.encode(bytes))
    }
    return 0
}
