// Writes the items to disk when the node stops (`--save-to`).
internal import Glibc
internal import Logging
internal import NodeTransport
internal import Platform
package import Primitives
package import Storage

/// The items that a stopping node writes to a file.
package struct ItemsToSave {
    /// The backed-up items, which are saved before the others or instead of them.
    package struct Choice {
        let prefixes: [[UInt8]]
        /// True if the other items follow.
        package let includesOthers: Bool
        let shard: (KeyHash) -> Int

        /// Creates a choice; `shard` returns the shard of a key.
        package init(prefixes: [[UInt8]], includesOthers: Bool, shard: @escaping (KeyHash) -> Int) {
            (self.prefixes, self.includesOthers, self.shard) = (prefixes, includesOthers, shard)
        }
    }

    let segments: [(segment: SavedSegment, slot: Int)]
    let pool: SharedPool
    let choice: Choice?

    /// Takes the segments, most read first; without a `choice`, they are saved as they are.
    package init(
        _ segments: [(segment: SavedSegment, slot: Int)], in pool: SharedPool, _ choice: Choice?
    ) {
        (self.segments, self.pool, self.choice) = (segments, pool, choice)
    }

    fileprivate func address(of slot: Int) -> UnsafeMutableRawPointer? {
        UnsafeMutableRawPointer(bitPattern: pool.address(of: slot))
    }
}

extension MemoryFile {
    /// The segments that hold items, each with its first slot.
    package var savableSegments: [(segment: SavedSegment, slot: Int)] {
        SavedSegment.all(infos: infos.start, shape: header.shape, slotEnd: header.slotEnd)
    }

    /// Writes as many items to a file as time and space allow, and logs the result.
    package func save(_ items: ItemsToSave, to path: String, until end: Instant) {
        let temporary = path + SavedFile.temporarySuffix
        do throws(SavedFile.Problem) {
            try Self.check(path)
            SavedItems.discard(temporary, logger)
            let flags = O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW
            let descriptor = Glibc.open(temporary, flags, 0o600)
            guard descriptor >= 0 else { throw .system("can't be created", code: errno) }
            defer { close(descriptor) }
            try write(items, to: descriptor, until: end)
            guard rename(temporary, path) == 0 else {
                throw .system("can't be replaced", code: errno)
            }
            if !SavedFile.synchronizeFolder(of: path) {
                logger.warning("\(path) may not survive a power loss (\(systemText(errno)))")
            }
        } catch {
            SavedItems.discard(temporary, logger)
            logger.warning("the items are lost: \(path) \(error.reason)")
        }
    }

    /// Throws if `path` names a file that Kiln did not write.
    private static func check(_ path: String) throws(SavedFile.Problem) {
        let descriptor = SavedFile.open(path)
        if descriptor < 0 && errno == ENOENT { return }
        guard descriptor >= 0 else { throw .system("can't be opened", code: errno) }
        defer { close(descriptor) }
        if SavedFile.isForeign(descriptor) { throw .refused(.foreign) }
    }

    /// Writes a saved file, and calls `didWrite` with each unchanged segment and its first slot.
    func write(
        _ items: ItemsToSave, to descriptor: Int32, until end: Instant,
        didWrite: (SavedSegment, Int) -> Void = { _, _ in }
    ) throws(SavedFile.Problem) {
        let (began, count) = (clock.now, items.segments.count)
        let limit =
            items.choice == nil ? count : 2 * SegmentRepacker.segmentLimit(for: count, in: shape)
        let writer = try SavedFileWriter(
            descriptor, SavedFile(headBytes: head.count, listLimit: limit), clock, until: end)
        recordLastUse()
        // The copy says what the file lacks, which the memory may still have.
        let copy = UnsafeMutableRawBufferPointer.allocate(byteCount: head.count, alignment: 8)
        defer { copy.deallocate() }
        copy.copyMemory(from: head)
        let saved = LastingHeader(at: UInt(bitPattern: copy.baseAddress))
        if let choice = items.choice {
            repack(items, choice, backedUp: true, to: writer)
        } else {
            for (segment, slot) in items.segments
            where writer.append(segment, at: items.address(of: slot)) {
                didWrite(segment, slot)
            }
        }
        let first = (count: writer.count, isWhole: writer.shortage == nil)
        if let choice = items.choice, choice.includesOthers {
            repack(items, choice, backedUp: false, to: writer)
        }
        saved.ordinarySegments = writer.count - first.count
        if !first.isWhole { saved.lacksItems = true }
        try writer.finish(head: UnsafeRawBufferPointer(copy))
        let milliseconds = (clock.now.nanoseconds - began.nanoseconds) / 1_000_000
        let all = items.segments.reduce(0) { $0 + $1.segment.usedBytes }
        let whole =
            items.choice?.includesOthers == false ? "MiB of backed-up" : "of \(all >> 20) MiB of"
        logger.notice("saved \(writer.writtenBytes >> 20) \(whole) items in \(milliseconds) ms")
        guard let shortage = writer.shortage else { return }
        let lost = items.choice != nil && !first.isWhole ? "backed-up" : "rarely read"
        logger.warning("some \(lost) items were not saved: \(shortage)")
    }

    /// Writes the backed-up items, or the others, in segments of their own.
    private func repack(
        _ items: ItemsToSave, _ choice: ItemsToSave.Choice, backedUp: Bool,
        to writer: SavedFileWriter
    ) {
        var (buffers, number) = ([UInt32: UnsafeMutableRawPointer](), UInt32(0))
        let target = SegmentRepacker.Target(
            shape: shape, shard: choice.shard,
            acquire: { [shape] count, _ in
                let start = UnsafeMutableRawPointer.allocate(
                    byteCount: count * shape.geometry.slotBytes, alignment: 8)
                number += 1
                buffers[number] = start
                return (number, start)
            },
            deliver: { segment, number in
                let start = buffers.removeValue(forKey: number)
                writer.append(segment, at: start)
                start?.deallocate()
            })
        let records = SavedRecords(head: range.start, segments: items.segments.map(\.segment))
        var repacker = SegmentRepacker(records, to: target)
        repacker.choose(choice.prefixes, covered: backedUp)
        for (segment, slot) in items.segments where !writer.hasEnded() {
            guard let start = items.address(of: slot) else { continue }
            // The target never runs out of memory.
            _ = repacker.add(segment, at: start, now: clock.now)
        }
        repacker.finish()
    }
}
