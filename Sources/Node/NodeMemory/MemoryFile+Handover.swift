// Passes the items to the next process in a restart in place.
internal import CLinux
internal import Glibc
internal import Logging
package import NodeTransport
internal import Primitives
package import Storage
internal import Synchronization

/// The items that the previous process has passed on in a restart in place.
package enum InheritedMemory {
    /// A memory file, which is used in place.
    case kept(Int32)
    /// A file in the form of `--save-to`; nil if the items were lost.
    case saved(Int32?)
}

extension MemoryFile {
    /// Writes the items to a new file without a name, in the form of `--save-to`.
    ///
    /// Each segment's memory is freed once it is written, so this memory is unusable afterwards.
    ///
    /// - Returns: The file, or nil after a warning.
    package func convert(
        _ segments: [(segment: SavedSegment, slot: Int)], from pool: SharedPool, _ clock: NodeClock
    ) -> Int32? {
        let bytes = segments.reduce(head.count + SavedFile.pageBytes) {
            $0 + $1.segment.usedBytes + SavedFile.entryBytes
        }
        let file = UnnamedFile.create("kiln-items", bytes: bytes)
        let code = errno
        defer { header.retire() }
        do throws(SavedFile.Problem) {
            guard file >= 0 else { throw .system("can't be created", code: code) }
            let never = Instant(nanoseconds: .max)
            try write(segments, to: file, from: pool, until: never, clock, logger) {
                // A crash must not leave a memory file that looks valid.
                header.retire()
                giveBackPages(of: $0, at: $1)
            }
            return file
        } catch {
            if file >= 0 { close(file) }
            logger.warning("the items are lost: the file for the next process \(error.reason)")
            return nil
        }
    }

    /// Frees the pages that a segment shares with no other.
    private func giveBackPages(of segment: SavedSegment, at slot: Int) {
        let (size, mask) = (shape.geometry.slotBytes, MemoryShape.pageBytes - 1)
        let (start, end) = ((slot * size + mask) & ~mask, (slot + segment.slotCount) * size & ~mask)
        if start < end { giveBack(start, end - start) }
    }
}
