// Records the flash log in the header of the memory whose references belong to it.
//
// A circular log needs only its start and head, so release 0.3.0 can still use it. Any other has
// these words too, where a position is stored plus 1, and 0 means none:
//
//   flashEmpty    the set of empty regions
//   flashFormer   the first position of the earlier use of the head's region
//   flashRegions  the first position of each of the 64 regions
//
// A lost position must stay lost after a crash, because its item may have been deleted since. So
// every change is recorded before a shard sees it, and no single write brings a position back.

extension LastingHeader {
    private var regionStarts: UnsafeMutableBufferPointer<UInt64> {
        .init(start: words + Word.flashRegions.rawValue, count: FlashLog.regionLimit)
    }

    /// True if the last process that used this memory had a log.
    public var hasFlashLog: Bool { self[.flashFile] > 1 }

    /// Records that the node runs without its log, whose references therefore miss changes.
    public func leaveFlashLog() { self[.flashFile] = min(self[.flashFile], 1) }

    /// Returns the log that the references in this memory belong to, if it is in this file.
    public func flashLog(in file: UInt64, capacity: UInt64, regionBytes: Int) -> FlashLog? {
        guard file == self[.flashFile] else { return nil }
        var log = FlashLog(
            capacity: capacity, regionBytes: regionBytes, start: self[.flashStart],
            head: self[.flashHead])
        guard self[.layout] == Self.regionLayout else { return log }
        var uses = regionStarts.prefix(log.regionCount).enumerated().filter { $1 != 0 }
            .map { FlashLog.Use(start: $1 - 1, region: $0) }
        guard let current = uses.max(by: { $0.start < $1.start }) else { return nil }
        // A crash may have come between the writes of the two words.
        if case let former = self[.flashFormer], former != 0, !regionStarts.contains(former) {
            uses.append(FlashLog.Use(start: former - 1, region: current.region))
        }
        log.restore(uses.sorted { $0.start < $1.start })
        log.emptyRegions = self[.flashEmpty]
        return log
    }

    /// Begins a log in another file, so that all earlier references are lost for good.
    ///
    /// - Precondition: `file`, the file's random identity, is above 1.
    public func beginFlashLog(in file: UInt64, capacity: UInt64, regionBytes: Int) -> FlashLog {
        let log = FlashLog(capacity: capacity, regionBytes: regionBytes, after: self[.flashHead])
        (self[.flashStart], self[.flashHead]) = (log.start, log.head)
        (self[.flashFile], self[.layout]) = (file, Self.flashLayout)
        self[.checksum] = checksum
        return log
    }

    /// Records a log, which must happen before a shard sees a change of it.
    public func record(_ log: FlashLog) {
        let isRecorded = self[.layout] == Self.regionLayout
        let current = log.current
        if isRecorded {
            self[.flashEmpty] = log.emptyRegions
            if regionStarts[current.region] != current.start + 1 { recordRegions(of: log) }
        } else if self[.flashHead] <= current.start, !log.isCircular {
            regionStarts.update(repeating: 0)
            self[.flashEmpty] = log.emptyRegions
            recordRegions(of: log)
            self[.layout] = Self.regionLayout
            self[.checksum] = checksum
        }
        self[.flashHead] = log.head
    }

    private func recordRegions(of log: FlashLog) {
        let former = log.uses.dropLast().first { $0.region == log.current.region }
        self[.flashFormer] = former.map { $0.start + 1 } ?? 0
        for use in log.uses where use != former { regionStarts[use.region] = use.start + 1 }
    }
}
