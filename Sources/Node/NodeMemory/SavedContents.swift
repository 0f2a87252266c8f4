// Reads and validates everything in a `--save-to` file that precedes the items.
internal import Storage

/// The table of contents of a saved file.
struct SavedContents {
    /// The segments in file order, most read first.
    private(set) var segments: [SavedSegment] = []
    /// The checksum of each segment.
    private(set) var sums: [UInt64] = []
    /// The number of segments at the end that have no backed-up items.
    let ordinaryCount: Int
    /// The file offset of the first segment.
    let start: Int
    /// The reading of the machine's clock at which the node's clock was 0.
    let origin: Int64

    /// Reads a file's table of contents, and sets up the header and records of the new memory.
    ///
    /// - Parameters:
    ///   - descriptor: The file.
    ///   - shape: The shape of the new memory.
    ///   - isAlone: True if the node is standalone.
    ///   - clocks: The current time.
    ///   - target: The start of the new memory, which is zeroed; it is written only on success.
    /// - Returns: The contents, and the old records if the items have to be repacked.
    /// - Throws: The reason why the file can't be used.
    static func read(
        _ descriptor: Int32, for shape: LastingShape, isAlone: Bool, _ clocks: MachineClocks,
        into target: UInt
    ) throws(SavedFile.Problem) -> (SavedContents, SavedRecords?) {
        let page = try FirstPage(descriptor)
        let file = SavedFile(headBytes: Int(page[.headBytes]), listLimit: Int(page[.listLimit]))
        let head = UnsafeMutableRawBufferPointer.allocate(byteCount: file.headBytes, alignment: 8)
        defer { head.deallocate() }
        guard SavedFile.read(descriptor, head, at: SavedFile.pageBytes),
            SavedFile.sum(UnsafeRawBufferPointer(head)) == page[.headSum]
        else { throw .refused(.damaged) }
        let address = UInt(bitPattern: head.baseAddress)
        let header = LastingHeader(at: address)
        let origin: Int64
        do throws(LastingRefusal) {
            origin = try header.validate(shape, isAlone: isAlone, isCopy: true, clocks)
        } catch { throw .refused(error) }
        let saved = header.shape
        guard (1...file.headBytes).contains(saved.shardCount), saved.infos == file.headBytes else {
            throw .refused(.damaged)
        }
        var contents = SavedContents(
            ordinaryCount: header.ordinarySegments, start: file.segments, origin: origin)
        guard contents.readList(descriptor, at: file.list, page, saved) else {
            throw .refused(.damaged)
        }
        if saved.shardCount == shape.shardCount && saved.geometry == shape.geometry {
            copyNonzeroPages(UnsafeRawBufferPointer(head), to: target)
            return (contents, nil)
        }
        copyNonzeroPages(UnsafeRawBufferPointer(rebasing: head[..<SavedFile.pageBytes]), to: target)
        let records = SavedRecords(head: address, segments: contents.segments)
        records.write(to: target, shardCount: shape.shardCount)
        return (contents, records)
    }

    /// The validated words of a file's first page.
    private struct FirstPage {
        private var words = [UInt64](repeating: 0, count: 8)

        subscript(word: SavedFile.Word) -> UInt64 { words[word.rawValue] }

        init(_ descriptor: Int32) throws(SavedFile.Problem) {
            let isRead = words.withUnsafeMutableBytes { SavedFile.read(descriptor, $0, at: 0) }
            guard isRead else { throw .refused(.damaged) }
            // Check the format version first, because other versions may store the checksum
            // elsewhere.
            guard LastingHeader.savedLayouts.contains(self[.layout]) else {
                throw .refused(.otherLayout(self[.layout]))
            }
            let sum = words.withUnsafeBytes {
                SavedFile.sum(UnsafeRawBufferPointer(rebasing: $0.dropLast(8)))
            }
            guard self[.ownSum] == sum, self[.count] <= self[.listLimit],
                self[.listLimit] <= UInt64(SavedFile.mostSegments),
                self[.headBytes] >= UInt64(LastingShape.records),
                self[.headBytes] <= UInt64(SavedFile.mostHeadBytes)
            else { throw .refused(.damaged) }
        }
    }

    /// Reads the list of segments, and returns false if it is damaged.
    private mutating func readList(
        _ descriptor: Int32, at offset: Int, _ page: FirstPage, _ shape: LastingShape
    ) -> Bool {
        var list = [UInt8](repeating: 0, count: Int(page[.count]) * SavedFile.entryBytes)
        return list.withUnsafeMutableBytes { list in
            guard SavedFile.read(descriptor, list, at: offset),
                SavedFile.sum(UnsafeRawBufferPointer(list)) == page[.listSum]
            else { return false }
            for place in stride(from: 0, to: list.count, by: SavedFile.entryBytes) {
                guard let entry = list.baseAddress.map({ $0 + place }),
                    let segment = SavedSegment(
                        at: entry, shardCount: shape.shardCount, geometry: shape.geometry,
                        slotLimit: shape.slotCount)
                else { return false }
                segments.append(segment)
                sums.append(entry.load(fromByteOffset: SavedSegment.infoBytes, as: UInt64.self))
            }
            return true
        }
    }

    /// Copies `bytes` to `target`, skipping all-zero pages so that they use no physical memory.
    private static func copyNonzeroPages(_ bytes: UnsafeRawBufferPointer, to target: UInt) {
        for place in stride(from: 0, to: bytes.count, by: SavedFile.pageBytes) {
            let page = UnsafeRawBufferPointer(
                rebasing: bytes[place..<min(place + SavedFile.pageBytes, bytes.count)])
            guard page.contains(where: { $0 != 0 }), let start = page.baseAddress else { continue }
            UnsafeMutableRawPointer(bitPattern: target + UInt(place))?
                .copyMemory(from: start, byteCount: page.count)
        }
    }
}
